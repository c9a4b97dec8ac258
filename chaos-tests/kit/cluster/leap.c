// Preloaded library that sets the monotonic clocks ahead by the seconds in the file $LEAP_FILE, a
// 64-bit integer that may change at any time. The wall clock stays right.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>

static const volatile int64_t *leap = &(const int64_t){0};

__attribute__((constructor)) static void map_file(void) {
  int file = open(getenv("LEAP_FILE"), O_RDONLY | O_CLOEXEC);
  leap = mmap(NULL, sizeof *leap, PROT_READ, MAP_SHARED, file, 0);
  if (leap == MAP_FAILED) abort();
}

// Rust's threads wait until a monotonic time, which the kernel must get without the leap.
long syscall(long number, ...) {
  static long (*next)(long, ...);
  if (!next) next = dlsym(RTLD_NEXT, "syscall");
  long a[6];
  va_list list;
  va_start(list, number);
  for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
  va_end(list);
  struct timespec until;
  if (number == SYS_futex && ((int)a[1] & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET && a[3]) {
    until = *(struct timespec *)a[3];
    until.tv_sec = until.tv_sec > *leap ? until.tv_sec - *leap : 0;
    a[3] = (long)&until;
  }
  return next(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = syscall(SYS_clock_gettime, clock, time);
  if (result == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE ||
                      clock == CLOCK_MONOTONIC_RAW || clock == CLOCK_BOOTTIME))
    time->tv_sec += *leap;
  return result;
}
