// The system's zlib, which compresses HTTP responses and backups.
#ifndef C_ZLIB_H
#define C_ZLIB_H

#include <zlib.h>

// This function is in C because deflateInit2 is a macro, which Swift can't call. 15 + 16 means the gzip format (RFC
// 1952) with a window of 32 KiB.
static inline int czlib_gzip_init(z_stream *stream, int level) {
    return deflateInit2(stream, level, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY);
}

static inline int czlib_gunzip_init(z_stream *stream) {
    return inflateInit2(stream, 15 + 16);
}

#endif
