// The system calls of a simulated program: preloaded, they replace the C library's.
//
// What is not simulated, such as files and memory, is the real system's. A program that is started with this library first
// waits to be copied; each copy is one simulated process with fresh globals, and takes no time to load.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "../../../Sources/CSystem/start.h"
#include "../CSimulation/machine.h"

extern char **environ;
static struct machine *machine;
static struct program *self;  // NULL in the program that is copied
static const int64_t epoch = 1790000000;  // the wall clock at the moment 0, in seconds

#define REAL(type, ...) ((type)syscall(__VA_ARGS__))

// MARK: Turns

static void give_turn(int64_t deadline) {
  self->deadline = deadline;
  self->was_seen = false;
  futex_set(&self->has_turn, 0);
}

// Ends the program for the simulation, which then waits for its real end.
static void note_end(void) {
  if (!self) return;
  give_turn(-1);
  self = NULL;
}

static void may_die(void) {
  if (self->calls_left > 0 && --self->calls_left == 0) REAL(int, SYS_kill, REAL(int, SYS_getpid), SIGKILL);
}

// Something that others can see; the program may die just before.
static void act(void) {
  self->was_seen = true;
  self->is_late = self->woken_until != 0;
  may_die();
}

static void deliver(int number) {
  struct sigaction action;
  sigaction(number, NULL, &action);
  bool is_harmless = number == SIGCHLD || number == SIGCONT || number == SIGURG || number == SIGWINCH;
  if (action.sa_handler == SIG_DFL && !is_harmless) note_end();
  REAL(int, SYS_tgkill, REAL(int, SYS_getpid), REAL(int, SYS_gettid), number);
}

static void deliver_signals(void) {
  while (self->signals != 0) {
    int number = __builtin_ctzll(self->signals) + 1;
    self->signals &= ~(1ULL << (number - 1));
    deliver(number);
  }
}

static int find_ready(struct pollfd *entries, size_t count) {
  int found = program_poll(self, entries, count);
  for (size_t index = 0; index < count; index++) {  // of the real system
    if (entries[index].fd >= 0 && !descriptor_at(self, entries[index].fd)) {
      const struct timespec none = {0, 0};
      if (REAL(int, SYS_ppoll, &entries[index], 1, &none, NULL, 8) > 0) found++;
    }
  }
  return found;
}

// At times, the end of a process that it does not know wakes a program before its deadline. What it does then, it could have
// done without that: it has forgotten a deadline.
static int64_t time_to_wake(int64_t deadline) {
  const int64_t tick = 1100000, longest = 100000000000;  // poll(2) counts milliseconds
  int64_t left = (deadline - machine->now < longest ? deadline - machine->now : longest) - tick;
  self->chance = self->chance * 6364136223846793005ULL + 1442695040888963407ULL;
  return left <= tick || self->chance >> 62 != 0 ? deadline
                                                 : machine->now + (int64_t)(self->chance >> 32 & 0xffff) * (left >> 16);
}

static void wake_before(int64_t deadline) {
  self->woken_until = deadline;
  deliver(SIGCHLD);
}

static void note_late_act(void) {
  if (self->is_late) self->late_until = self->woken_until;
  self->woken_until = 0;
  self->is_late = false;
}

// Waits until a descriptor is ready or the time is over, as poll(2) does.
static int wait_for(struct pollfd *entries, size_t count, int64_t deadline) {
  note_late_act();
  // Its own work takes time, too.
  machine->now += 2000 + (int64_t)((self->chance = self->chance * 6364136223846793005ULL + 1) >> 51);
  while (true) {
    int found = find_ready(entries, count);
    int64_t end = time_to_wake(deadline);
    // Nobody has to do anything before.
    bool is_alone = !self->was_seen && self->signals == 0 && machine->now < machine->next;
    if (is_alone && found > 0) return found;
    self->woken_until = 0;  // it has not heard of that, or something else happens
    if (is_alone && end < machine->next) {
      if (end > machine->now) machine->now = end;
      if (end == deadline) return 0;
      wake_before(deadline);
      continue;
    }
    self->count = (uint32_t)(count < DESCRIPTORS ? count : DESCRIPTORS);
    memcpy(self->entries, entries, self->count * sizeof *entries);
    give_turn(found > 0 || end < machine->now ? machine->now : end);
    while (!futex_await(&self->has_turn, 1)) {}
    deliver_signals();
    found = find_ready(entries, count);
    if (found > 0 || machine->now >= deadline) return found;
    if (machine->now >= end) wake_before(deadline);
  }
}

static int wait_for_one(int number, short events) {
  struct pollfd entry = {number, events, 0};
  return wait_for(&entry, 1, MACHINE_NEVER);
}

// MARK: Copies

static int (*real_main)(int, char **, char **);

// Its arguments, as Swift finds them (CommandLine.argc and CommandLine.unsafeArgv).
static int argument_count;
static char *pointers[1024];
int32_t swift_argument_count(void) __asm__("$ss11CommandLineO4argcs5Int32VvgZ");
int32_t swift_argument_count(void) { return argument_count; }
char **swift_arguments(void) __asm__("$ss11CommandLineO10unsafeArgvSpySpys4Int8VGSgGvgZ");
char **swift_arguments(void) { return pointers; }

// Becomes a program with other arguments and another environment.
static int live(void) {
  static char words[WORDS_SIZE];
  memcpy(words, machine->words, machine->words_size);
  argument_count = machine->argument_count;
  char **next = pointers, *word = words, **arguments_end = NULL;
  for (int count = 0; word < words + machine->words_size; count++) {
    if (count == argument_count) arguments_end = next++;
    *next++ = word;
    word += strlen(word) + 1;
  }
  *next = NULL;
  environ = arguments_end + 1;
  struct program *program = &machine->programs[machine->copy_index];
  while (!futex_await(&program->has_turn, 1)) {}
  self = program;
  return real_main(argument_count, pointers, environ);
}

static ssize_t write_to_stderr(void *cookie, const char *bytes, size_t size) {
  (void)cookie;
  return write(STDERR_FILENO, bytes, size);
}

// Swift prints a failed assertion to the C library's `stderr`, which does not call our `write`. Without this replacement, the
// message would go to the real stderr of the simulator, and not to the simulated one of the program.
static void redirect_stderr(void) {
  stderr = fopencookie(NULL, "w", (cookie_io_functions_t){.write = write_to_stderr});
  setvbuf(stderr, NULL, _IONBF, 0);
}

static int copy(int count, char **arguments, char **environment) {
  (void)count, (void)arguments, (void)environment;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  atexit(note_end);
  redirect_stderr();
  futex_set(&machine->copies, 0);
  while (true) {
    while (!futex_await(&machine->copies, 1)) {}
    if (machine->warms_up) {
      machine->warms_up = false;
      machine->copy_result = 0;
      futex_set(&machine->copies, 0);
      if (live() != 0) return 1;
      note_end();
      continue;
    }
    // Its parent is the simulation, which learns how it ends.
    int process = REAL(int, SYS_clone, CLONE_PARENT | SIGCHLD, 0, 0, 0, 0);
    if (process == 0) {
      prctl(PR_SET_PDEATHSIG, SIGKILL);
      return live();
    }
    machine->copy_result = process;
    futex_set(&machine->copies, 0);
  }
}

#ifndef CLONE_PARENT
#define CLONE_PARENT 0x8000
#endif

int __libc_start_main(
    int (*main)(int, char **, char **), int count, char **arguments, void *begin, void *end, void *linker, void *stack) {
  int (*real)(void *, int, char **, void *, void *, void *, void *) = dlsym(RTLD_NEXT, "__libc_start_main");
  const char *file = getenv("SIMULATED_MACHINE");
  if (!file) return real(main, count, arguments, begin, end, linker, stack);
  machine = machine_map(atoi(file));
  if (!machine) _exit(127);
  REAL(int, SYS_close, atoi(file));
  real_main = main;
  return real(copy, count, arguments, begin, end, linker, stack);
}

// MARK: Time and chance

int clock_gettime(clockid_t clock, struct timespec *time) {
  if (!self) return REAL(int, SYS_clock_gettime, clock, time);
  machine->now += 50;  // so that a loop that only looks at the clock ends
  time->tv_sec = machine->now / 1000000000 + (clock == CLOCK_REALTIME ? epoch : 0);
  time->tv_nsec = machine->now % 1000000000;
  return 0;
}

time_t time(time_t *result) {
  struct timespec present;
  clock_gettime(CLOCK_REALTIME, &present);
  if (result) *result = present.tv_sec;
  return present.tv_sec;
}

unsigned int sleep(unsigned int seconds) {
  if (!self) return seconds;
  wait_for(NULL, 0, machine->now + (int64_t)seconds * 1000000000);
  return 0;
}

int getentropy(void *buffer, size_t size) {
  if (!self) return REAL(long, SYS_getrandom, buffer, size, 0) == (long)size ? 0 : -1;
  for (size_t index = 0; index < size; index++) {
    self->chance = self->chance * 6364136223846793005ULL + 1442695040888963407ULL;
    ((uint8_t *)buffer)[index] = (uint8_t)(self->chance >> 56);
  }
  return 0;
}

/// Behind Swift's SystemRandomNumberGenerator, whose own function a shared library of Swift calls directly.
long syscall(long number, ...) {
  static long (*real)(long, ...);
  if (!real) real = dlsym(RTLD_NEXT, "syscall");
  va_list list;
  va_start(list, number);
  long values[6];
  for (int index = 0; index < 6; index++) values[index] = va_arg(list, long);
  va_end(list);
  if (number == SYS_getrandom && self) {
    getentropy((void *)values[0], values[1]);
    return values[1];
  }
  return real(number, values[0], values[1], values[2], values[3], values[4], values[5]);
}

int gethostname(char *name, size_t size) {
  strncpy(name, "here", size);
  return 0;
}

pid_t getpid(void) { return self ? self->pid : REAL(pid_t, SYS_getpid); }

// MARK: Descriptors

int poll(struct pollfd *entries, nfds_t count, int milliseconds) {
  if (self) return wait_for(entries, count, milliseconds < 0 ? MACHINE_NEVER : machine->now + milliseconds * 1000000LL);
  struct timespec limit = {milliseconds / 1000, milliseconds % 1000 * 1000000L};
  return REAL(int, SYS_ppoll, entries, count, milliseconds < 0 ? NULL : &limit, NULL, 8L);
}

// A simulated descriptor, or NULL.
static struct descriptor *found(int number) { return self ? descriptor_at(self, number) : NULL; }

static int fail(int error) {
  errno = error;
  return -1;
}

ssize_t read(int number, void *bytes, size_t size) {
  struct descriptor *it = found(number);
  if (!it) return REAL(ssize_t, SYS_read, number, bytes, size);
  if (it->kind == DESCRIPTOR_SOCKET && it->state == CONNECTION_FAILED) return fail(it->error);
  if (it->input < 0) return fail(EBADF);
  if (it->blocks && size > 0) wait_for_one(number, POLLIN);
  size_t count = stream_read(machine, it->input, bytes, size);
  if (count > 0 && !it->is_local && it->kind != DESCRIPTOR_COUNTER) self->was_seen = true;
  return count > 0 || size == 0 || !stream_has_writer(machine, it->input) ? (ssize_t)count : fail(EAGAIN);
}

ssize_t recv(int number, void *bytes, size_t size, int flags) {
  return found(number) ? read(number, bytes, size) : REAL(ssize_t, SYS_recvfrom, number, bytes, size, flags, NULL, NULL);
}

ssize_t write(int number, const void *bytes, size_t size) {
  struct descriptor *it = found(number);
  if (!it) return REAL(ssize_t, SYS_write, number, bytes, size);
  if (it->kind == DESCRIPTOR_COUNTER) {
    // One of the events is as good as several.
    if (stream_size(machine, it->output) == 0) stream_write(machine, it->output, bytes, size);
    return (ssize_t)size;
  }
  if (it->output < 0) return fail(EBADF);
  if (!it->is_local) {
    bool is_heartbeat = size == 8 && *(const char *)bytes == 8, was_late = self->is_late;
    act();
    if (is_heartbeat) self->is_late = was_late;  // it may come early
  }
  size_t written = 0;
  while (written < size) {
    if (!stream_has_reader(machine, it->output)) return written > 0 ? (ssize_t)written : fail(EPIPE);
    written += stream_write(machine, it->output, (const char *)bytes + written, size - written);
    if (written == size || !it->blocks) break;
    wait_for_one(number, POLLOUT);
  }
  return written > 0 || size == 0 ? (ssize_t)written : fail(EAGAIN);
}

ssize_t send(int number, const void *bytes, size_t size, int flags) {
  return found(number) ? write(number, bytes, size) : REAL(ssize_t, SYS_sendto, number, bytes, size, flags, NULL, 0L);
}

int close(int number) {
  struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_close, number);
  if (!it->is_local && it->kind != DESCRIPTOR_COUNTER) act();
  descriptor_close(self, number);
  return 0;
}

static int duplicate(const struct descriptor *it) {
  if (it->input >= 0) machine->streams[it->input].readers++;
  if (it->output >= 0) machine->streams[it->output].writers++;
  int number = descriptor_open(self, it->kind, it->input, it->output);
  if (number >= 0) descriptor_at(self, number)->blocks = it->blocks;
  return number;
}

int fcntl(int number, int command, ...) {
  va_list arguments;
  va_start(arguments, command);
  long argument = va_arg(arguments, long);
  va_end(arguments);
  struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_fcntl, number, command, argument);
  switch (command) {
    case F_DUPFD: case F_DUPFD_CLOEXEC: return duplicate(it);
    case F_GETFL: return O_RDWR | (it->blocks ? 0 : O_NONBLOCK);
    case F_SETFL: it->blocks = !(argument & O_NONBLOCK); return 0;
    default: return 0;
  }
}

int dup2(int from, int to) {
  struct descriptor *it = found(from), *other = found(to);
  if (!it && !other) return REAL(int, SYS_dup3, from, to, 0);
  return fail(EINVAL);
}

int ioctl(int number, unsigned long request, ...) {
  va_list arguments;
  va_start(arguments, request);
  void *argument = va_arg(arguments, void *);
  va_end(arguments);
  struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_ioctl, number, request, argument);
  if (request != 0x541b) return fail(ENOTTY);  // FIONREAD
  *(int *)argument = (int)stream_size(machine, it->input >= 0 ? it->input : it->output);
  return 0;
}

int isatty(int number) {
  if (found(number)) return fail(ENOTTY) + 1;
  char settings[64];
  return REAL(int, SYS_ioctl, number, 0x5401L, settings) == 0;
}

off_t lseek(int number, off_t offset, int from) {
  return found(number) ? fail(ESPIPE) : REAL(off_t, SYS_lseek, number, offset, from);
}

int fstat(int number, struct stat *status) {
  const struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_newfstatat, number, "", status, AT_EMPTY_PATH);
  memset(status, 0, sizeof *status);
  status->st_mode = it->kind == DESCRIPTOR_SOCKET ? S_IFSOCK : S_IFIFO;
  status->st_ino = (ino_t)number;
  return 0;
}

int eventfd(unsigned int count, int flags) {
  (void)count;
  int stream = self ? stream_open(machine) : -1;
  if (!self) return REAL(int, SYS_eventfd2, count, flags);
  int number = descriptor_open(self, DESCRIPTOR_COUNTER, stream, stream);
  descriptor_at(self, number)->blocks = false;
  return number;
}

// A second thread would make a run depend on the real scheduler, so the program is left to its fallback.
int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*function)(void *), void *argument) {
  (void)thread, (void)attributes, (void)function, (void)argument;
  return EPERM;
}

int pipe2(int ends[2], int flags) {
  if (!self) return REAL(int, SYS_pipe2, ends, flags);
  int stream = stream_open(machine);
  if (stream < 0) return fail(EMFILE);
  ends[0] = descriptor_open(self, DESCRIPTOR_PIPE, stream, -1);
  ends[1] = descriptor_open(self, DESCRIPTOR_PIPE, -1, stream);
  return 0;
}

int socketpair(int domain, int type, int protocol, int ends[2]) {
  if (!self) return REAL(int, SYS_socketpair, domain, type, protocol, ends);
  int one = stream_open(machine), other = stream_open(machine);
  ends[0] = descriptor_open(self, DESCRIPTOR_SOCKET, one, other);
  ends[1] = descriptor_open(self, DESCRIPTOR_SOCKET, other, one);
  for (int end = 0; end < 2; end++) {
    struct descriptor *it = descriptor_at(self, ends[end]);
    it->is_local = true;
    it->blocks = !(type & SOCK_NONBLOCK);
  }
  return 0;
}

// MARK: Files

// They are real, and a program may die between two of these calls. The machine itself does not crash.
int fsync(int number) {
  if (!self) return REAL(int, SYS_fsync, number);
  may_die();
  return 0;
}

int rename(const char *path, const char *target) {
  if (self) may_die();
  return REAL(int, SYS_renameat, AT_FDCWD, path, AT_FDCWD, target);
}

int unlink(const char *path) {
  if (self) may_die();
  return REAL(int, SYS_unlinkat, AT_FDCWD, path, 0);
}

// MARK: Connections

static struct request *request(enum request_kind kind) {
  act();
  if (self->requests == REQUESTS) abort();
  struct request *it = &self->request[(self->first_request + self->requests++) % REQUESTS];
  *it = (struct request){.kind = kind, .streams = {-1, -1, -1, -1}};
  return it;
}

int socket(int domain, int type, int protocol) {
  if (!self) return REAL(int, SYS_socket, domain, type, protocol);
  int number = descriptor_open(self, DESCRIPTOR_SOCKET, -1, -1);
  if (number >= 0) descriptor_at(self, number)->blocks = !(type & SOCK_NONBLOCK);
  return number;
}

int connect(int number, const struct sockaddr *address, socklen_t size) {
  struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_connect, number, address, size);
  it->state = CONNECTION_PENDING;
  it->input = (int16_t)stream_open(machine);
  it->output = (int16_t)stream_open(machine);
  struct request *ask = request(REQUEST_CONNECT);
  ask->descriptor = number;
  ask->port = ntohs(((const struct sockaddr_in *)address)->sin_port);
  ask->streams[0] = it->output;
  ask->streams[1] = it->input;
  return fail(EINPROGRESS);
}

int getsockopt(int number, int level, int name, void *value, socklen_t *size) {
  const struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_getsockopt, number, level, name, value, size);
  *(int *)value = it->error;
  return 0;
}

int setsockopt(int number, int level, int name, const void *value, socklen_t size) {
  return found(number) ? 0 : REAL(int, SYS_setsockopt, number, level, name, value, size);
}

int epoll_create1(int flags) {
  return self ? descriptor_open(self, DESCRIPTOR_GROUP, -1, -1) : REAL(int, SYS_epoll_create1, flags);
}

int epoll_ctl(int group, int operation, int number, struct epoll_event *event) {
  struct descriptor *it = found(number);
  if (!it) return REAL(int, SYS_epoll_ctl, group, operation, number, event);
  it->group = (int16_t)(operation == EPOLL_CTL_DEL ? -1 : group);
  it->wanted = (int16_t)event->events;  // the same numbers as those of poll(2)
  return 0;
}

int epoll_wait(int group, struct epoll_event *events, int count, int milliseconds) {
  if (!found(group)) return REAL(int, SYS_epoll_pwait, group, events, count, milliseconds, NULL, 8L);
  int members[DESCRIPTORS], ready = descriptor_members(self, group, members, count);
  for (int index = 0; index < ready; index++) events[index].data.fd = members[index];
  return ready;
}

// MARK: Commands

// What a command reads: a pipe of the program, or the bytes of its file, which it has then read.
static int input_of(int number) {
  struct descriptor *it = found(number);
  if (it) {
    machine->streams[it->input].readers++;
    return it->input;
  }
  int stream = stream_open(machine);
  char bytes[STREAM_SIZE];
  ssize_t size = REAL(ssize_t, SYS_pread64, number, bytes, sizeof bytes, 0L);
  stream_write(machine, stream, bytes, size > 0 ? (size_t)size : 0);
  REAL(off_t, SYS_lseek, number, 0L, SEEK_END);
  stream_close_writer(machine, stream);
  return stream;
}

// Asks for a command; NULL when it cannot be started. "sleep N" takes N seconds, others what their tasks say.
static struct request *start(char **arguments) {
  int index = 0;
  while (index < COMMANDS && self->commands[index].pid != 0) index++;
  if (index == COMMANDS) return NULL;
  struct request *ask = request(REQUEST_START);
  ask->pid = ++machine->last_pid;
  ask->number = strcmp(arguments[0], "sleep") == 0 && arguments[1] ? atoi(arguments[1]) : -1;
  self->commands[index] = (struct command){.pid = ask->pid};
  return ask;
}

// Starts the command of `workq pause`, which gets no descriptors of its own.
int posix_spawnp(
    pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
    char *const arguments[], char *const environment[]) {
  (void)file, (void)actions, (void)attributes, (void)environment;
  struct request *ask = self ? start((char **)arguments) : NULL;
  if (!ask) return EAGAIN;
  *pid = ask->pid;
  return 0;
}

// Starts the command of a task. Only csystem_clone() calls this, so the argument says what the child would execute.
int __clone(int (*function)(void *), void *stack, int flags, void *argument, ...) {
  (void)function, (void)stack, (void)flags;
  const struct csystem_launch *launch = argument;
  if (strcmp(launch->arguments[0], "cat") == 0) return fail(ENOENT);  // no process outlives its task here
  if (!self) return fail(EAGAIN);
  if (self->refused_commands > 0) {
    self->refused_commands--;
    return fail(EAGAIN);
  }
  struct request *ask = start(launch->arguments);
  if (!ask) return fail(EAGAIN);
  ask->streams[0] = input_of(launch->descriptors[0]);
  for (int number = 1; number < launch->descriptor_count; number++) {
    const struct descriptor *it = found(launch->descriptors[number]);
    ask->streams[number] = it ? it->output : -1;
    if (it) machine->streams[it->output].writers++;
  }
  return ask->pid;
}

// The first command that has ended: this one, or any if `pid` is negative.
static struct command *ended_command(int pid) {
  for (int index = 0; index < COMMANDS; index++) {
    struct command *command = &self->commands[index];
    if (command->pid != 0 && command->has_ended && (pid < 0 || command->pid == pid)) return command;
  }
  return NULL;
}

int waitid(idtype_t type, id_t id, siginfo_t *information, int options) {
  if (!self) return REAL(int, SYS_waitid, type, id, information, options, NULL);
  memset(information, 0, sizeof *information);
  const struct command *command = options & WEXITED ? ended_command(type == P_ALL ? -1 : (int)id) : NULL;
  if (!command) return 0;
  information->si_signo = SIGCHLD;
  information->si_pid = command->pid;
  information->si_code = WIFEXITED(command->status) ? CLD_EXITED : CLD_KILLED;
  information->si_status = WIFEXITED(command->status) ? WEXITSTATUS(command->status) : WTERMSIG(command->status);
  return 0;
}

pid_t waitpid(pid_t pid, int *status, int options) { return wait4(pid, status, options, NULL); }

// A simulated command uses no resources.
pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage) {
  if (!self) return REAL(pid_t, SYS_wait4, pid, status, options, usage);
  struct command *command = ended_command(pid);
  if (!command) return options & WNOHANG ? 0 : fail(ECHILD);
  int ended = command->pid;
  if (status) *status = command->status;
  *command = (struct command){0};
  return ended;
}

// Never one of the real system's.
int kill(pid_t pid, int number) {
  if (!self) return REAL(int, SYS_kill, pid, number);
  if (pid == self->pid) return raise(number);
  pid = abs(pid);
  for (int index = 0; index < COMMANDS; index++) {
    if (pid == 0 || self->commands[index].pid != pid) continue;
    if (number == 0 || self->commands[index].has_ended) return 0;
    struct request *ask = request(REQUEST_SIGNAL);
    ask->pid = pid;
    ask->number = number;
    return 0;
  }
  return fail(ESRCH);
}

int raise(int number) {
  if (!self) return REAL(int, SYS_tgkill, REAL(int, SYS_getpid), REAL(int, SYS_gettid), number);
  deliver(number);
  return 0;
}

void _exit(int status) {
  note_end();
  syscall(SYS_exit_group, status);
  __builtin_unreachable();
}
