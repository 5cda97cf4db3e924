// A library that is preloaded into the processes of a test host. It delays each fsync, fdatasync and syncfs by 500 ms,
// to simulate a worn SD card or a throttled cloud disk.
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int sync_slowly(long call, int file) {
  struct timespec left = {0, 500000000};
  while (nanosleep(&left, &left) != 0 && errno == EINTR) continue;
  return syscall(call, file);
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }
int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }
int syncfs(int file) { return sync_slowly(SYS_syncfs, file); }
