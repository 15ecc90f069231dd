#define _GNU_SOURCE
#include "machine.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <linux/futex.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static long futex(uint32_t *word, int operation, uint32_t value, const struct timespec *limit) {
  return syscall(SYS_futex, word, operation, value, limit, NULL, 0);
}

void futex_set(uint32_t *word, uint32_t value) {
  __atomic_store_n(word, value, __ATOMIC_RELEASE);
  futex(word, FUTEX_WAKE, 1, NULL);
}

// A minute: others may keep the processors busy.
enum { MOST_WAITS = 6000 };

bool futex_await(uint32_t *word, uint32_t value) {
  const struct timespec limit = {0, 10000000};
  uint32_t present;
  while ((present = __atomic_load_n(word, __ATOMIC_ACQUIRE)) != value) {
    if (futex(word, FUTEX_WAIT, present, &limit) != 0 && errno == ETIMEDOUT) return false;
  }
  return true;
}

// MARK: Streams

int stream_open(struct machine *machine) {
  if (machine->free_streams == 0) return -1;
  int stream = machine->free_stream[--machine->free_streams];
  machine->streams[stream] = (struct stream){0, 0, 1, 1};
  return stream;
}

static void close_end(struct machine *machine, int stream, uint16_t *ends) {
  if (stream < 0) return;
  if (*ends == 0) abort();  // somebody has closed it twice
  struct stream *it = &machine->streams[stream];
  if (--*ends == 0 && it->readers == 0 && it->writers == 0) {
    machine->free_stream[machine->free_streams++] = (uint16_t)stream;
  }
}
void stream_close_reader(struct machine *machine, int stream) {
  if (stream >= 0) close_end(machine, stream, &machine->streams[stream].readers);
}
void stream_close_writer(struct machine *machine, int stream) {
  if (stream >= 0) close_end(machine, stream, &machine->streams[stream].writers);
}
size_t stream_size(const struct machine *machine, int stream) { return machine->streams[stream].size; }
bool stream_has_reader(const struct machine *machine, int stream) { return machine->streams[stream].readers > 0; }
bool stream_has_writer(const struct machine *machine, int stream) { return machine->streams[stream].writers > 0; }

size_t stream_read(struct machine *machine, int stream, void *bytes, size_t size) {
  struct stream *it = &machine->streams[stream];
  if (size > it->size) size = it->size;
  size_t first = STREAM_SIZE - it->first < size ? STREAM_SIZE - it->first : size;
  memcpy(bytes, machine->bytes[stream] + it->first, first);
  memcpy((char *)bytes + first, machine->bytes[stream], size - first);
  it->size -= (uint32_t)size;
  it->first = it->size == 0 ? 0 : (it->first + (uint32_t)size) % STREAM_SIZE;
  return size;
}

size_t stream_write(struct machine *machine, int stream, const void *bytes, size_t size) {
  struct stream *it = &machine->streams[stream];
  if (size > STREAM_SIZE - it->size) size = STREAM_SIZE - it->size;
  uint32_t end = (it->first + it->size) % STREAM_SIZE;
  size_t first = STREAM_SIZE - end < size ? STREAM_SIZE - end : size;
  memcpy(machine->bytes[stream] + end, bytes, first);
  memcpy(machine->bytes[stream], (const char *)bytes + first, size - first);
  it->size += (uint32_t)size;
  return size;
}

// MARK: Descriptors

static int number_of(int place) { return place < 3 ? place : place - 3 + MACHINE_FIRST_DESCRIPTOR; }

static int place_of(int number) {
  if (number >= 0 && number < 3) return number;
  return number >= MACHINE_FIRST_DESCRIPTOR && number < MACHINE_FIRST_DESCRIPTOR + DESCRIPTORS - 3
             ? number - MACHINE_FIRST_DESCRIPTOR + 3 : -1;
}

struct descriptor *descriptor_at(struct program *program, int number) {
  int place = place_of(number);
  return place < 0 || program->descriptors[place].kind == DESCRIPTOR_FREE ? NULL : &program->descriptors[place];
}

int descriptor_open(struct program *program, enum descriptor_kind kind, int input, int output) {
  for (int place = 3; place < DESCRIPTORS; place++) {
    if (program->descriptors[place].kind != DESCRIPTOR_FREE) continue;
    program->descriptors[place] = (struct descriptor){
        .kind = (uint8_t)kind, .blocks = true, .input = (int16_t)input, .output = (int16_t)output, .group = -1};
    return number_of(place);
  }
  errno = EMFILE;
  return -1;
}

void descriptor_close(struct program *program, int number) {
  struct descriptor *it = descriptor_at(program, number);
  if (!it) return;
  stream_close_reader(program->machine, it->input);
  stream_close_writer(program->machine, it->output);
  it->kind = DESCRIPTOR_FREE;
}

short descriptor_events(const struct program *program, int number, short wanted) {
  const struct descriptor *it = &program->descriptors[place_of(number)];
  const struct machine *machine = program->machine;
  short events = 0;
  if (it->kind == DESCRIPTOR_GROUP) {
    for (int place = 3; place < DESCRIPTORS; place++) {
      const struct descriptor *member = &program->descriptors[place];
      if (member->kind == DESCRIPTOR_FREE || member->group != number) continue;
      if (descriptor_events(program, number_of(place), member->wanted)) return POLLIN;
    }
    return 0;
  }
  if (it->kind == DESCRIPTOR_SOCKET && !it->is_local) {
    if (it->state == CONNECTION_FAILED) return (short)(POLLOUT | POLLERR | POLLHUP);
    if (it->state != CONNECTION_OPEN) return 0;
  }
  if (it->input >= 0) {
    const struct stream *stream = &machine->streams[it->input];
    if (stream->size > 0) events |= POLLIN;
    if (stream->writers == 0) events |= it->kind == DESCRIPTOR_SOCKET ? POLLIN | POLLRDHUP | POLLHUP : POLLHUP;
  }
  if (it->output >= 0) {
    const struct stream *stream = &machine->streams[it->output];
    if (stream->readers == 0) events |= POLLERR;
    if (STREAM_SIZE - stream->size >= 4096 || stream->readers == 0) events |= POLLOUT;
  }
  return events & (wanted | POLLERR | POLLHUP);
}

int descriptor_members(const struct program *program, int group, int *members, int count) {
  int found = 0;
  for (int place = 3; place < DESCRIPTORS && found < count; place++) {
    const struct descriptor *it = &program->descriptors[place];
    if (it->kind == DESCRIPTOR_FREE || it->group != group) continue;
    if (descriptor_events(program, number_of(place), it->wanted)) members[found++] = number_of(place);
  }
  return found;
}

int program_poll(const struct program *program, struct pollfd *entries, size_t count) {
  int found = 0;
  for (size_t index = 0; index < count; index++) {
    int place = place_of(entries[index].fd);
    entries[index].revents = 0;
    if (place < 0) continue;
    entries[index].revents = program->descriptors[place].kind == DESCRIPTOR_FREE
                                 ? POLLNVAL : descriptor_events(program, entries[index].fd, entries[index].events);
    if (entries[index].revents != 0) found++;
  }
  return found;
}

// MARK: The machine

double machine_real_time(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

int64_t machine_now(const struct machine *machine) { return machine->now; }
void machine_set_now(struct machine *machine, int64_t now) { machine->now = now; }
void machine_set_next(struct machine *machine, int64_t next) { machine->next = next; }

void machine_reset(struct machine *machine) {
  for (int stream = 0; stream < STREAMS; stream++) machine->free_stream[stream] = (uint16_t)(STREAMS - 1 - stream);
  machine->free_streams = STREAMS;
  machine->last_pid = 100000;
}

struct machine *machine_map(int file) {
  void *place = mmap(
      MACHINE_ADDRESS, sizeof(struct machine), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED_NOREPLACE, file, 0);
  return place == MACHINE_ADDRESS ? place : NULL;
}

struct machine *machine_create(const char *path, const char *library) {
  int file = memfd_create("machine", 0);  // the program that is copied inherits it
  if (file < 0 || ftruncate(file, sizeof(struct machine)) != 0) return NULL;
  struct machine *machine = machine_map(file);
  if (!machine) return NULL;
  machine_reset(machine);
  // The loader splits LD_PRELOAD at spaces, so it gets the library's directory separately.
  const char *slash = strrchr(library, '/');
  char directory[4096], preload[4096], descriptor[64];
  snprintf(directory, sizeof directory, "LD_LIBRARY_PATH=%.*s", (int)(slash - library), library);
  snprintf(preload, sizeof preload, "LD_PRELOAD=%s", slash + 1);
  snprintf(descriptor, sizeof descriptor, "SIMULATED_MACHINE=%d", file);
  char *environment[] = {
      directory, preload, descriptor, "PATH=/usr/bin:/bin",
      "SWIFT_DETERMINISTIC_HASHING=1",  // the same order of sets in each run
      // Save time: no trace of a crash, no late binding, no memory that is returned and taken again.
      "SWIFT_BACKTRACE=enable=no", "LD_BIND_NOW=1", "MALLOC_TRIM_THRESHOLD_=1000000000", "MALLOC_TOP_PAD_=4194304",
      "MALLOC_MMAP_THRESHOLD_=1000000000", NULL};
  char *arguments[] = {(char *)path, NULL};
  futex_set(&machine->copies, 1);
  int error = posix_spawn(&machine->original, path, NULL, NULL, arguments, environment);
  close(file);
  // It is ready when it gives the turn back.
  for (int waits = 0; error == 0 && !futex_await(&machine->copies, 0); waits++) {
    if (waits == MOST_WAITS || waitpid(machine->original, NULL, WNOHANG) != 0) error = ENOEXEC;
  }
  if (error == 0) return machine;
  errno = error;
  return NULL;
}

void machine_warm_up(struct machine *machine) { machine->warms_up = true; }

void machine_destroy(struct machine *machine) {
  for (int index = 0; index < MACHINE_PROGRAMS; index++) {
    struct program *program = &machine->programs[index];
    if (!program->is_used) continue;
    program_signal(program, SIGKILL);
    program_release(program);
  }
  kill(machine->original, SIGKILL);
  waitpid(machine->original, NULL, 0);
  munmap(machine, sizeof *machine);
}

struct program *machine_start(struct machine *machine, const char *words, size_t size, int arguments, uint64_t seed) {
  int index = 0;
  while (index < MACHINE_PROGRAMS && machine->programs[index].is_used) index++;
  if (index == MACHINE_PROGRAMS || size > WORDS_SIZE) return NULL;
  if (waitpid(machine->original, NULL, WNOHANG) != 0) return NULL;  // it has crashed while it warmed up
  struct program *program = &machine->programs[index];
  memset(program, 0, sizeof *program);
  *program = (struct program){.machine = machine, .is_used = true, .pid = ++machine->last_pid, .chance = seed};
  for (int number = 0; number < 3; number++) {
    int stream = stream_open(machine);
    program->descriptors[number] = (struct descriptor){
        .kind = DESCRIPTOR_PIPE, .blocks = true, .input = -1, .output = -1, .group = -1};
    *(number == 0 ? &program->descriptors[number].input : &program->descriptors[number].output) = (int16_t)stream;
  }
  memcpy(machine->words, words, size);
  machine->words_size = size;
  machine->argument_count = arguments;
  machine->copy_index = index;
  futex_set(&machine->copies, 1);
  while (!futex_await(&machine->copies, 0)) {
    if (waitpid(machine->original, NULL, WNOHANG) != 0) abort();  // it must not end
  }
  program->process = machine->copy_result;
  return program;
}

static int delete(const char *path, const struct stat *status, int kind, struct FTW *place) {
  (void)status, (void)kind;
  return place->level > 0 ? remove(path) : 0;
}
void machine_clear_directory(const char *path) { nftw(path, delete, 8, FTW_DEPTH | FTW_PHYS); }

// MARK: Programs

static void note_end(struct program *program, int status) {
  program->has_ended = true;
  program->status = status;
  for (int place = 0; place < DESCRIPTORS; place++) {
    if (program->descriptors[place].kind != DESCRIPTOR_FREE) {
      descriptor_close(program, place < 3 ? place : place - 3 + MACHINE_FIRST_DESCRIPTOR);
    }
  }
}

enum program_state program_run(struct program *program) {
  int status = 0;
  if (__atomic_load_n(&program->has_turn, __ATOMIC_ACQUIRE) == 0) futex_set(&program->has_turn, 1);
  for (int waits = 0; !futex_await(&program->has_turn, 0); waits++) {
    // One that crashes does not give the turn back.
    pid_t process = program->process != 0 ? program->process : program->machine->original;
    if (waitpid(process, &status, WNOHANG) == process) {
      note_end(program, status);
      return PROGRAM_HAS_ENDED;
    }
    if (waits == MOST_WAITS) return PROGRAM_IS_STUCK;
  }
  if (program->deadline >= 0) return PROGRAM_WAITS;
  if (program->process == 0) {  // the original goes on
    note_end(program, 0);
    return PROGRAM_HAS_ENDED;
  }
  while (waitpid(program->process, &status, 0) < 0 && errno == EINTR) {}
  note_end(program, status);
  return PROGRAM_HAS_ENDED;
}

int64_t program_deadline(const struct program *program) { return program->deadline; }
int64_t program_late_until(struct program *program) {
  int64_t deadline = program->late_until;
  program->late_until = 0;
  return deadline;
}
int program_status(const struct program *program) { return program->status; }

bool program_is_ready(const struct program *program) {
  if (program->signals != 0) return true;
  struct pollfd entries[DESCRIPTORS];
  memcpy(entries, program->entries, program->count * sizeof *entries);
  return program_poll(program, entries, program->count) > 0;
}

void program_signal(struct program *program, int number) {
  if (program->has_ended) return;
  if (number != SIGKILL) {
    program->signals |= 1ULL << (number - 1);
    return;
  }
  int status = 0;
  if (program->process == 0) abort();  // the original must not end
  kill(program->process, SIGKILL);
  while (waitpid(program->process, &status, 0) < 0 && errno == EINTR) {}
  note_end(program, status);
}

void program_die_after(struct program *program, uint64_t calls) { program->calls_left = calls; }

int program_stream(const struct program *program, int descriptor, bool is_output) {
  const struct descriptor *it = &program->descriptors[place_of(descriptor)];
  return is_output ? it->output : it->input;
}

void program_release(struct program *program) { program->is_used = false; }

bool program_next_request(struct program *program, struct request *request) {
  if (program->requests == 0) return false;
  *request = program->request[program->first_request];
  program->first_request = (program->first_request + 1) % REQUESTS;
  program->requests--;
  return true;
}

void program_connected(struct program *program, int descriptor, int error) {
  struct descriptor *it = descriptor_at(program, descriptor);
  if (!it || it->state != CONNECTION_PENDING) return;
  it->state = error == 0 ? CONNECTION_OPEN : CONNECTION_FAILED;
  it->error = error;
}

void program_command_ended(struct program *program, int pid, int status) {
  for (int index = 0; index < COMMANDS; index++) {
    struct command *command = &program->commands[index];
    if (command->pid != pid) continue;
    command->has_ended = true;
    command->status = status;
    program->signals |= 1ULL << (SIGCHLD - 1);
  }
}

void program_refuse_commands(struct program *program, int count) { program->refused_commands = count; }
