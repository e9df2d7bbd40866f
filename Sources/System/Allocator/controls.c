#include "Allocator.h"

#include <stdatomic.h>
#include <stdint.h>
#include <time.h>

// Null in debug builds, which have no jemalloc.
extern int mallctl(const char *name, void *old, size_t *old_size, void *value, size_t size) __attribute__((weak));

void allocator_flush_thread_cache(void) {
    // This fails only for a thread without a cache.
    if (mallctl) mallctl("thread.tcache.flush", NULL, NULL, NULL, 0);
}

size_t allocator_allocated_bytes(void) {
    if (!mallctl) return 0;
    // A new epoch adds up the statistics, and takes the lock of each size class for that.
    static atomic_llong counted_at;
    long long now = time(NULL);
    uint64_t epoch = 1;
    if (atomic_exchange(&counted_at, now) != now) mallctl("epoch", NULL, NULL, &epoch, sizeof epoch);
    size_t bytes = 0, size = sizeof bytes;
    return mallctl("stats.allocated", &bytes, &size, NULL, 0) == 0 ? bytes : 0;
}
