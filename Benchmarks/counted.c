// For `LD_PRELOAD` into a server whose instructions valgrind counts.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <unistd.h>

// valgrind changes the mask and crashes if it is read-only. libdispatch's mask is.
int sigsuspend(const sigset_t *mask) {
    sigset_t copy = *mask;
    return ((int (*)(const sigset_t *))dlsym(RTLD_NEXT, "sigsuspend"))(&copy);
}

// The journal sleeps between two batches, so their number would depend on the speed of the machine. Here each sleep also
// lasts as long as another process locks the file `pause`.
int usleep(useconds_t time) {
    int file = open("pause", O_RDONLY | O_CLOEXEC);
    if (file >= 0) {
        flock(file, LOCK_SH);
        close(file);
    }
    return ((int (*)(useconds_t))dlsym(RTLD_NEXT, "usleep"))(time);
}
