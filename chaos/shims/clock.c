// Sets the wall clock of one program forward or back while it runs: a preload library.
//
//     CLOCK_CONTROL=/path LD_PRELOAD=./clock.so program …
//
// The file begins with a signed 64-bit number in the machine's own order: so many seconds the wall clock goes before the
// true one. A second such number may follow, for CLOCK_BOOTTIME, by which Serai measures ages. The file is mapped, so that a
// change counts at once. The monotonic clock is left alone, and so timers keep their lengths.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *offset;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void begin(void) {
    real_clock_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("CLOCK_CONTROL");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *found = mmap(NULL, 2 * sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (found != MAP_FAILED) offset = found;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!real_clock_gettime) begin();
    int result = real_clock_gettime(clock, now);
    if (!result && offset && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += *offset;
    if (!result && offset && clock == CLOCK_BOOTTIME) now->tv_sec += offset[1];
    return result;
}

// Swift's runtime has one timer on CLOCK_BOOTTIME. The kernel compares its deadlines with the true clock.
static volatile int boot_timer = -1;

int timerfd_create(int clock, int flags) {
    int timer = syscall(SYS_timerfd_create, clock, flags);
    if (clock == CLOCK_BOOTTIME) boot_timer = timer;
    return timer;
}

int timerfd_settime(int timer, int flags, const struct itimerspec *wanted, struct itimerspec *earlier) {
    struct itimerspec moved = *wanted;
    if (offset && timer == boot_timer && flags & TFD_TIMER_ABSTIME && moved.it_value.tv_sec > 0) {
        moved.it_value.tv_sec = moved.it_value.tv_sec > offset[1] ? moved.it_value.tv_sec - offset[1] : 1;
    }
    return syscall(SYS_timerfd_settime, timer, flags, &moved, earlier);
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    (void)zone;
    struct timespec precise;
    int result = clock_gettime(CLOCK_REALTIME, &precise);
    now->tv_sec = precise.tv_sec;
    now->tv_usec = precise.tv_nsec / 1000;
    return result;
}

// The kernel compares a deadline with the true clock. One that lies in its past would make the waiting thread spin.
int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict deadline) {
    // A condition does not tell its clock. The monotonic one counts from the start of the machine, so it is far smaller.
    if (deadline->tv_sec < 1000000000) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
    struct timespec moved = {deadline->tv_sec - (offset ? *offset : 0), deadline->tv_nsec};
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &moved);
}

time_t time(time_t *now) {
    struct timespec precise;
    clock_gettime(CLOCK_REALTIME, &precise);
    if (now) *now = precise.tv_sec;
    return precise.tv_sec;
}
