// The settings and controls of jemalloc, which replaces the C library's malloc in release builds of the program.
#ifndef ALLOCATOR_H
#define ALLOCATOR_H

#include <stddef.h>

extern const char *malloc_conf;

// Returns the free blocks in the calling thread's cache to their pages. Does nothing without jemalloc.
void allocator_flush_thread_cache(void);

// The bytes of all blocks that are in use or in a thread's cache, at most a second ago. 0 without jemalloc.
size_t allocator_allocated_bytes(void);

#endif
