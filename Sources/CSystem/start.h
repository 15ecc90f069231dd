// Starts programs. This is written in C, because a child that shares its parent's memory must not run Swift's runtime.
#pragma once

#include <errno.h>
#include <fcntl.h>
#include <linux/sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// This is clone(2) under glibc's other name for it. ThreadSanitizer intercepts clone(), takes it for a fork, and aborts.
extern int __clone(int (*function)(void *), void *stack, int flags, void *argument, ...);

enum { CSYSTEM_SIGNAL_COUNT = 64 };

// What a child needs until its execve(2), and how it reports a failure to its parent.
struct csystem_launch {
  char **paths, **arguments, **environment;
  const int *descriptors;
  int descriptor_count;
  uint64_t ignored_signals;
  int error;
};

// Returns a NULL-terminated array of pointers to the NUL-terminated strings in `bytes`, or NULL if there is no memory.
// The caller releases the array with free(3).
static inline char **csystem_strings(const unsigned char *bytes, size_t size) {
  size_t count = 0;
  for (size_t at = 0; at < size; at += strlen((const char *)bytes + at) + 1) count++;
  char **strings = (char **)calloc(count + 1, sizeof(char *)), *next = (char *)bytes;
  for (size_t index = 0; strings && index < count; next += strlen(next) + 1) strings[index++] = next;
  return strings;
}

// Returns the signals that this process may be ignoring, as a mask whose lowest bit stands for signal 1.
//
// sigaction(3) fails for the two signals that glibc reserves, and posix_spawn(3) leaves just these ignored.
static inline uint64_t csystem_ignored_signals(void) {
  uint64_t mask = 0;
  for (int number = 1; number <= CSYSTEM_SIGNAL_COUNT; number++) {
    struct sigaction action;
    if (sigaction(number, NULL, &action) != 0 || action.sa_handler == SIG_IGN) mask |= 1ULL << (number - 1);
  }
  return mask;
}

// Executes the first of the paths that can be executed, or returns an errno value, as posix_spawnp(3) would.
//
// execvp(3) is of no use here, because it passes a file of an unknown format to sh(1).
static inline int csystem_execute(const struct csystem_launch *launch) {
  int error = ENOENT;
  for (char **path = launch->paths; *path; path++) {
    execve(*path, launch->arguments, launch->environment);
    if (error != EACCES) error = errno;
    if (errno == EACCES || errno == ENOENT || errno == ENOTDIR || errno == ENAMETOOLONG) continue;
    // Network file systems fail with these errors while they are unavailable.
    if (errno != ESTALE && errno != ENODEV && errno != ETIMEDOUT) return errno;
  }
  return error;
}

// Prepares a new child, which begins with all signals blocked, and executes its program; returns only an errno value.
static inline int csystem_prepare_and_execute(const struct csystem_launch *launch) {
  if (setpgid(0, 0) != 0) return errno;
  // A pending signal was sent to the parent's process group, as by Ctrl-C or Ctrl-Z, and is not meant for the program.
  sigset_t signals;
  sigfillset(&signals);
  const struct timespec no_wait = {0, 0};
  while (sigtimedwait(&signals, NULL, &no_wait) > 0) {}

  // execve(2) itself resets the signals that have a handler. In the kernel's structure, zeros mean the default action.
  const uint64_t default_action[4] = {0};
  for (int number = 1; number <= CSYSTEM_SIGNAL_COUNT; number++) {
    if ((launch->ignored_signals >> (number - 1) & 1) == 0) continue;
    if (syscall(SYS_rt_sigaction, number, default_action, NULL, CSYSTEM_SIGNAL_COUNT / 8) != 0) return errno;
  }

  for (int to = 0; to < launch->descriptor_count; to++) {
    // dup2(2) would leave FD_CLOEXEC set on a descriptor that has its number already.
    int from = launch->descriptors[to];
    if ((from == to ? fcntl(to, F_SETFD, 0) : dup2(from, to)) < 0) return errno;
  }
  if (syscall(SYS_close_range, launch->descriptor_count, ~0U, 0) != 0) {
    // Before Linux 5.9, closefrom(3) lists this directory instead, and aborts if it cannot.
    if (access("/proc/self/fd", R_OK) != 0) return errno;
    closefrom(launch->descriptor_count);
  }

  sigemptyset(&signals);
  sigprocmask(SIG_SETMASK, &signals, NULL);
  return csystem_execute(launch);
}

static inline int csystem_run_child(void *argument) {
  struct csystem_launch *launch = (struct csystem_launch *)argument;
  launch->error = csystem_prepare_and_execute(launch);
  return 127;
}

// Starts a child that shares this process's memory, as vfork(2) does, and waits until its execve(2) or its exit.
static inline int csystem_clone(pid_t *pid, struct csystem_launch *launch) {
  // The child's stack must also hold the frame of a signal handler, which has all registers of the processor.
  _Alignas(16) char stack[65536];
  sigset_t all_signals, previous_mask;
  sigfillset(&all_signals);
  pthread_sigmask(SIG_SETMASK, &all_signals, &previous_mask);
  *pid = __clone(csystem_run_child, stack + sizeof stack, CLONE_VM | CLONE_VFORK | SIGCHLD, launch);
  int error = *pid < 0 ? errno : launch->error;
  if (*pid > 0 && error != 0) waitpid(*pid, NULL, 0);
  pthread_sigmask(SIG_SETMASK, &previous_mask, NULL);
  return error;
}

// Starts a program in a process group of its own, with every signal at its default action, and with `descriptors` as
// its descriptors 0, 1, 2 and so on, and no others. Returns 0 or an errno value.
//
// posix_spawn(3) can do the same, but maps a stack, and makes a system call for each of the 64 signals. Here, only
// `ignored_signals` are reset, so this process's signal handlers must expect to run in the child until its execve(2).
static inline int csystem_start_isolated(pid_t *pid, const unsigned char *paths, size_t paths_size,
                                         const unsigned char *arguments, size_t arguments_size,
                                         const unsigned char *environment, size_t environment_size,
                                         const int *descriptors, int descriptor_count, uint64_t ignored_signals) {
  struct csystem_launch launch = {
      .paths = csystem_strings(paths, paths_size),
      .arguments = csystem_strings(arguments, arguments_size),
      .environment = csystem_strings(environment, environment_size),
      .descriptors = descriptors,
      .descriptor_count = descriptor_count,
      .ignored_signals = ignored_signals,
  };
  int error = launch.paths && launch.arguments && launch.environment ? csystem_clone(pid, &launch) : ENOMEM;
  free(launch.paths);
  free(launch.arguments);
  free(launch.environment);
  return error;
}

// Starts a program that inherits the descriptors, the process group and the ignored signals of this process, except for
// SIGPIPE and SIGXFSZ, which workq ignores for its own purposes. Returns 0 or an errno value.
static inline int csystem_start_in_foreground(pid_t *pid, const unsigned char *arguments, size_t arguments_size,
                                              const unsigned char *environment, size_t environment_size) {
  char **words = csystem_strings(arguments, arguments_size);
  char **variables = csystem_strings(environment, environment_size);
  sigset_t blocked_signals, default_signals;
  sigemptyset(&blocked_signals);
  sigemptyset(&default_signals);
  sigaddset(&default_signals, SIGPIPE);
  sigaddset(&default_signals, SIGXFSZ);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
  posix_spawnattr_setsigmask(&attributes, &blocked_signals);
  posix_spawnattr_setsigdefault(&attributes, &default_signals);
  int error = words && variables ? posix_spawnp(pid, words[0], NULL, &attributes, words, variables) : ENOMEM;
  free(words);
  free(variables);
  posix_spawnattr_destroy(&attributes);
  return error;
}
