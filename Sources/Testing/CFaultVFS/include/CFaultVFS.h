// A disk in memory for deterministic simulation. A SQLite VFS and a small file API give access to the same files.
//
// Writes go to a cache of sectors (512 bytes). Only a sync makes them durable. Creations, renames and removals become
// durable when their directory is synced. SQLite syncs the directory of each journal and write-ahead log that it creates.
// A crash keeps all durable data. The seed determines what it keeps of the rest: any subset of sectors, some of them torn.
//
// The disk reads no clock and no random source: all variation comes from the given seeds. Several threads may use a disk;
// a lock lets one call run at a time.
#ifndef C_FAULT_VFS_H
#define C_FAULT_VFS_H

#include <stddef.h>
#include <stdint.h>

typedef struct fault_disk fault_disk;

enum {
    FAULT_OK = 0,
    FAULT_NO_FILE = 1,   // the file does not exist
    FAULT_FULL = 2,      // the disk is full
    FAULT_IO = 3,        // an injected failure, or the disk is halted
    FAULT_BUSY = 4,      // the lock is already held
};

// What a crash does to the sectors that were not synced.
enum {
    FAULT_CRASH_LOSE = 0,     // all of them are lost
    FAULT_CRASH_SUBSET = 1,   // each is kept or lost, as the seed determines
    FAULT_CRASH_TORN = 2,     // each is kept, lost, or torn in the middle
    FAULT_CRASH_KEEP = 3,     // all are kept, but are still not durable: only the process has died, not the machine
};

// How the disk reports that it is full.
enum {
    FAULT_FULL_DISK = 0,      // a write finds no space (ENOSPC)
    FAULT_FULL_QUOTA = 1,     // a write exceeds the user's quota (EDQUOT), for which SQLite has no separate code
    FAULT_FULL_LATE = 2,      // writes succeed, but the sync finds no space and fails, as on a thin volume
};

typedef struct {
    uint64_t writes;        // calls that wrote to a file or changed its length
    uint64_t syncs;         // syncs of files
    uint64_t dir_syncs;     // syncs of directories
    uint64_t bytes_written;
    uint64_t operations;    // all writes, syncs, creations, renames and removals
} fault_counters;

// Creates a disk and registers it with SQLite as the VFS `name`. No other VFS may have that name. Returns NULL when out of
// memory.
fault_disk *fault_disk_create(const char *name, uint64_t seed);
// Unregisters the disk and frees its files. Open handles may still be closed, but all other calls on them fail.
void fault_disk_destroy(fault_disk *disk);
// Returns a new disk with the content that this one would have after a crash now. This disk continues unchanged.
fault_disk *fault_disk_crashed_copy(fault_disk *disk, const char *name, uint64_t seed, int mode);

// Faults. ------------------------------------------------------------------------------------------------------------

// Simulates a power failure, or only the end of the process. `mode` and `seed` determine what happens to unsynced data.
// Open handles become invalid, and locks and injected failures end.
void fault_disk_crash(fault_disk *disk, uint64_t seed, int mode);
// The nth write from now on fails without writing anything (1 is the next write). 0 cancels this.
void fault_disk_fail_write(fault_disk *disk, uint64_t nth);
// The nth sync of a file from now on fails. As on Linux, its sectors then count as clean, although they are not durable.
void fault_disk_fail_sync(fault_disk *disk, uint64_t nth);
// The nth read through the file API from now on fails: of a file's size or content, or of a directory's names. SQLite's
// reads don't count.
void fault_disk_fail_look(fault_disk *disk, uint64_t nth);
// After the nth operation from now on, everything fails until the next crash, as if the process had lost the disk. 0
// cancels this.
void fault_disk_halt(fault_disk *disk, uint64_t nth);
// Limits the total size of all files to `bytes` (0 for no limit). `fullness` is how the disk reports that it is full,
// FAULT_FULL_...
void fault_disk_set_capacity(fault_disk *disk, uint64_t bytes, int fullness);
uint64_t fault_disk_used(fault_disk *disk);
// Flips a bit in the cached and the durable content. Returns FAULT_NO_FILE after the end of the file.
int fault_disk_flip_bit(fault_disk *disk, const char *path, uint64_t offset, int bit);
// Copies the durable content, so that fault_disk_restore can bring it back like a backup. Free it with fault_image_free.
void *fault_disk_image(fault_disk *disk);
void fault_disk_restore(fault_disk *disk, const void *image);
void fault_image_free(void *image);
// Sets the time that SQLite sees, in milliseconds since 1970.
void fault_disk_set_time(fault_disk *disk, int64_t milliseconds);
fault_counters fault_disk_counters(fault_disk *disk);
// The disk calls `hook` after every operation, while the disk is unlocked. NULL for no hook.
void fault_disk_set_hook(fault_disk *disk, void (*hook)(void *context), void *context);

// Files. Directories exist without being created. ---------------------------------------------------------------------

int fault_file_size(fault_disk *disk, const char *path, uint64_t *size);
// Reads up to `count` bytes and stores in `got` how many there were.
int fault_file_read(fault_disk *disk, const char *path, uint64_t offset, void *buffer, size_t count, size_t *got);
int fault_file_write(fault_disk *disk, const char *path, uint64_t offset, const void *bytes, size_t count);
int fault_file_sync(fault_disk *disk, const char *path);
int fault_dir_sync(fault_disk *disk, const char *path);
int fault_file_rename(fault_disk *disk, const char *from, const char *to);
int fault_file_remove(fault_disk *disk, const char *path);
// Takes the lock named `path` until fault_lock_release or a crash. Pass the value of `holder` to fault_lock_release.
int fault_lock_take(fault_disk *disk, const char *path, uint64_t *holder);
void fault_lock_release(fault_disk *disk, const char *path, uint64_t holder);
// Calls `visit` with each name in the directory, in bytewise order. When the result is not FAULT_OK, the names are
// incomplete.
int fault_dir_list(fault_disk *disk, const char *directory, void (*visit)(void *context, const char *name), void *context);

#endif
