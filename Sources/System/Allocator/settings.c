#include "Allocator.h"

// jemalloc reads this before the first allocation. MALLOC_CONF in the environment overrides it; see jemalloc(3).
// - narenas: by default there are four for each processor. Each one that is in use keeps pages of its own, and the caches
//   of the threads already keep them from waiting for each other.
// - background_thread: without it, free pages go back to the system only while the program allocates.
// - thp: with transparent huge pages, an idle process would be several times as large.
// - slab_sizes: pages in a slab, by the size of its blocks. One block that outlives a peak keeps its whole slab, which has
//   up to seven pages by default. These slabs leave at most 2.4 % unused. jemalloc(3) omits the option; see its src/jemalloc.c.
const char *malloc_conf = "narenas:2,background_thread:true,max_background_threads:1,thp:never,"
                          "slab_sizes:1-256:1|257-448:2";
