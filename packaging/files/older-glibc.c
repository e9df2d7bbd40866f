// The static libraries in the program were compiled for a new glibc. This file lets them run with an older one.

// glibc has this since 2.32, and keeps using its own. Zero means that there may be threads, which is always safe.
__attribute__((visibility("hidden"))) char __libc_single_threaded;

// hypot has a version of its own since glibc 2.35, which differs in errno alone. Calls go to the one before, so that the
// program runs on systems that are older: the linker turns them here, by --wrap.
#ifdef __aarch64__
#define OLDER "GLIBC_2.17"
#else
#define OLDER "GLIBC_2.2.5"
#endif
__asm__(".symver older_hypot, hypot@" OLDER);
__asm__(".symver older_hypotf, hypotf@" OLDER);
double older_hypot(double, double);
float older_hypotf(float, float);
double __wrap_hypot(double x, double y) { return older_hypot(x, y); }
float __wrap_hypotf(float x, float y) { return older_hypotf(x, y); }
