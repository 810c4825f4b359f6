// A library for LD_PRELOAD that kills the process group just before a chosen file operation. Unlike a fake Disk, it
// also sees LMDB's calls. Patterns are matched against text such as "sync /data/kron.aof".
//
//   POWER_VOLUME      only files under this path count
//   POWER_PATTERN     the operations to count
//   POWER_COUNT       which of them to stop at, or 0 for none
//   POWER_ARMED_BY    if set, counting starts once this file exists
//   POWER_SKIP_SYNCS  if set, the syncs to skip

#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <regex.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static const char *volume, *armed_by;
static regex_t counted, skipped;
static atomic_int remaining;

__attribute__((constructor)) static void configure(void) {
  volume = getenv("POWER_VOLUME");
  armed_by = getenv("POWER_ARMED_BY");
  remaining = atoi(getenv("POWER_COUNT") ?: "0");
  if (regcomp(&counted, getenv("POWER_PATTERN") ?: "^$", REG_EXTENDED | REG_NOSUB) != 0) abort();
  if (regcomp(&skipped, getenv("POWER_SKIP_SYNCS") ?: "^$", REG_EXTENDED | REG_NOSUB) != 0) abort();
}

// Returns whether to skip the operation.
static bool on_path(const char *operation, const char *path) {
  if (volume == NULL || strncmp(path, volume, strlen(volume)) != 0) return false;

  char text[PATH_MAX + 16];
  snprintf(text, sizeof text, "%s %s", operation, path + strlen(volume));

  bool is_armed = armed_by == NULL || access(armed_by, F_OK) == 0;
  if (is_armed && regexec(&counted, text, 0, NULL, 0) == 0 && --remaining == 0) {
    dprintf(STDERR_FILENO, "\nTRIPPED %s\n", text);
    kill(0, SIGKILL);
  }
  return regexec(&skipped, text, 0, NULL, 0) == 0;
}

static bool on_file(const char *operation, int file) {
  char link[32], path[PATH_MAX] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && on_path(operation, path);
}

int fsync(int file) { return on_file("sync", file) ? 0 : REAL(fsync)(file); }

int fdatasync(int file) { return on_file("sync", file) ? 0 : REAL(fdatasync)(file); }

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
  on_file("write", file);
  return REAL(pwrite64)(file, bytes, count, offset);
}

ssize_t writev(int file, const struct iovec *parts, int count) {
  on_file("write", file);
  return REAL(writev)(file, parts, count);
}

int ftruncate64(int file, off64_t length) {
  on_file("truncate", file);
  return REAL(ftruncate64)(file, length);
}

int rename(const char *from, const char *to) {
  on_path("rename", from);
  return REAL(rename)(from, to);
}

int unlink(const char *path) {
  on_path("unlink", path);
  return REAL(unlink)(path);
}
