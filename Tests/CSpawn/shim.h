// Swift reads glibc's headers without _GNU_SOURCE, and so does not see this function.
#pragma once

#include <spawn.h>

extern int posix_spawn_file_actions_addclosefrom_np(posix_spawn_file_actions_t *actions, int from);
