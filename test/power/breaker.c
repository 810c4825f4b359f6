// The two system calls that a power cut needs and Node.js lacks. Both act on descriptor 3. See power-switch.ts.
//
//   breaker write-back <page>...  sends these pages of the file to the device, as the kernel may at any time
//   breaker shut-down             stops the file system at once, without flushing its data or its log

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/major.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#define EXT4_IOC_SHUTDOWN _IOR('X', 125, uint32_t)
#define EXT4_GOING_FLAGS_NOLOGFLUSH 2

static const int file = 3;
static const off_t page_bytes = 4096;

int main(int count, char **args) {
  // The caller has checked whose device this is. This protects anyone who runs the program by hand.
  struct stat stats;
  if (fstat(file, &stats) != 0 || major(stats.st_dev) != LOOP_MAJOR) errx(1, "descriptor 3 isn't on a loop device");

  if (count == 2 && strcmp(args[1], "shut-down") == 0) {
    uint32_t flags = EXT4_GOING_FLAGS_NOLOGFLUSH;
    if (ioctl(file, EXT4_IOC_SHUTDOWN, &flags) != 0) err(1, "ioctl");
    return 0;
  }

  int flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
  for (int index = 2; index < count; index++) {
    if (sync_file_range(file, atol(args[index]) * page_bytes, page_bytes, flags) != 0) err(1, "sync_file_range");
  }
  return 0;
}
