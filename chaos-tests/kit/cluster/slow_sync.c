// Preloaded library that delays every sync by the milliseconds in the file $SLOW_SYNC_FILE, if that
// file exists. It appends a line to the file for each delayed sync. Removing the file ends all delays.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define STEP_MS 50

static void delay(void) {
  const char *path = getenv("SLOW_SYNC_FILE");
  FILE *file = path ? fopen(path, "r+e") : NULL;
  if (!file) return;
  long ms = 0;
  if (fscanf(file, "%ld", &ms) == 1 && fseek(file, 0, SEEK_END) == 0) fputs("delayed\n", file);
  fclose(file);
  // A system call, because another preloaded library may change the speed of nanosleep.
  for (; ms > 0 && access(path, F_OK) == 0; ms -= STEP_MS) {
    struct timespec time = {0, (ms < STEP_MS ? ms : STEP_MS) * 1000000};
    syscall(SYS_nanosleep, &time, NULL);
  }
}

int fsync(int fd) {
  delay();
  return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
  delay();
  return syscall(SYS_fdatasync, fd);
}
