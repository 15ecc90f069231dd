// The shared memory: see simulation.h for what it is.
#pragma once
#include <sys/types.h>

#include "simulation.h"

enum {
  STREAM_SIZE = 1 << 16,
  STREAMS = 4096,
  DESCRIPTORS = 1024,
  COMMANDS = 512,
  REQUESTS = 1024,
  WORDS_SIZE = 1 << 16,
};

// Where all of them have it, so that its pointers are valid everywhere. Some arm64 kernels have addresses of only 39 bits.
#define MACHINE_ADDRESS ((void *)0x2000000000)

struct stream {
  uint32_t first, size;
  uint16_t readers, writers;
};

enum descriptor_kind { DESCRIPTOR_FREE, DESCRIPTOR_PIPE, DESCRIPTOR_SOCKET, DESCRIPTOR_COUNTER, DESCRIPTOR_GROUP };
enum connection_state { CONNECTION_NEW, CONNECTION_PENDING, CONNECTION_OPEN, CONNECTION_FAILED };

struct descriptor {
  uint8_t kind, state;
  bool blocks;
  // Whether only this program has both ends.
  bool is_local;
  int16_t input, output;  // streams, or -1
  int16_t group, wanted;  // what epoll_ctl(2) has added it to, or -1, and for which events
  int error;              // why it could not be connected
};

struct command {
  int pid, status;
  bool has_ended;
};

struct program {
  struct machine *machine;
  uint32_t has_turn;  // a futex
  bool is_used, has_ended;
  pid_t process;
  int status;
  int pid;  // what getpid(2) returns
  uint64_t chance;
  // What it waits for.
  int64_t deadline;
  uint32_t count;
  struct pollfd entries[DESCRIPTORS];
  uint64_t signals;
  uint64_t calls_left;  // before it dies; 0 means that it does not
  bool was_seen;        // whether it has done something that concerns others
  // The deadline before which it was woken by chance, and whether it has acted since; and the last one for which it has.
  int64_t woken_until, late_until;
  bool is_late;
  int refused_commands;
  struct descriptor descriptors[DESCRIPTORS];
  struct command commands[COMMANDS];
  uint32_t first_request, requests;
  struct request request[REQUESTS];
};

struct machine {
  int64_t now, next;
  int last_pid;
  uint32_t free_streams;
  // The program that is copied: its turn, and what to start.
  uint32_t copies;
  pid_t original;
  int copy_index, copy_result, argument_count;
  bool warms_up;  // the next program is the original itself
  size_t words_size;
  char words[WORDS_SIZE];
  struct program programs[MACHINE_PROGRAMS];
  uint16_t free_stream[STREAMS];
  struct stream streams[STREAMS];
  char bytes[STREAMS][STREAM_SIZE];
};

// Maps a machine from its file, or returns NULL.
struct machine *machine_map(int file);

void futex_set(uint32_t *futex, uint32_t value);
// Waits until it has this value; false after ten milliseconds.
bool futex_await(uint32_t *futex, uint32_t value);

// The place of a simulated descriptor, or NULL for one of the real system.
struct descriptor *descriptor_at(struct program *program, int number);
int descriptor_open(struct program *program, enum descriptor_kind kind, int input, int output);
void descriptor_close(struct program *program, int number);
// A new stream with a reader and a writer, or -1.
int stream_open(struct machine *machine);
short descriptor_events(const struct program *program, int number, short wanted);
// The members of a group that are ready, and how many: at most `count`.
int descriptor_members(const struct program *program, int group, int *members, int count);
// Sets what is ready; returns how many are.
int program_poll(const struct program *program, struct pollfd *entries, size_t count);
