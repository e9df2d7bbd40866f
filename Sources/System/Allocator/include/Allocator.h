// The settings of jemalloc, which replaces the C library's malloc in release builds of the program.
#ifndef ALLOCATOR_H
#define ALLOCATOR_H

extern const char *malloc_conf;

#endif
