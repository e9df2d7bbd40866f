// For `LD_PRELOAD` into a server whose instructions valgrind counts.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <unistd.h>

// valgrind changes the mask and crashes if it is read-only. libdispatch's mask is.
int sigsuspend(const sigset_t *mask) {
    sigset_t copy = *mask;
    return ((int (*)(const sigset_t *))dlsym(RTLD_NEXT, "sigsuspend"))(&copy);
}

// Returns when no other process locks the file.
static void wait_for(const char *name) {
    int error = errno, file = open(name, O_RDONLY | O_CLOEXEC);
    if (file >= 0) {
        flock(file, LOCK_SH);
        close(file);
    }
    errno = error;
}

// The journal sleeps between two batches, so their number would depend on the speed of the machine.
int usleep(useconds_t time) {
    wait_for("hold-journal");
    return ((int (*)(useconds_t))dlsym(RTLD_NEXT, "usleep"))(time);
}

// Tasks that sleep between their rounds would add more to a count, the slower the machine is. One thread of libdispatch
// wakes them all. Only its name tells it from an event loop.
int epoll_wait(int queue, struct epoll_event *events, int most, int timeout) {
    static __thread char thread[16];
    if (!thread[0]) prctl(PR_GET_NAME, thread);
    int count = epoll_pwait(queue, events, most, timeout, NULL);
    if (strcmp(thread, "-qos.overcommit") == 0) wait_for("hold-timers");
    return count;
}
