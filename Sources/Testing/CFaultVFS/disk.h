// The internal types, shared by disk.c (the model), files.c (the file API) and vfs.c (the SQLite VFS).
#ifndef FAULT_DISK_H
#define FAULT_DISK_H

#include <pthread.h>
#include <sqlite3.h>
#include "CFaultVFS.h"

#define SECTOR 512u

// A sector's state. GHOST means that a sync failed: the sector counts as clean, although it is not durable.
enum { CLEAN = 0, DIRTY = 1, GHOST = 2 };

typedef struct {
    int refs;                    // references by names, pending changes of names and open handles
    uint8_t *data;               // the cached content, which the process reads
    uint64_t size, room;
    uint8_t *durable;
    uint64_t durable_size, durable_room;
    uint8_t *state;              // one per sector of `data`
    uint64_t sectors;
    uint64_t cut;                // the shortest length since the last sync; UINT64_MAX when it was not truncated
    int shared;                  // SQLite's locks
    void *reserved, *exclusive;
} inode;

typedef struct {
    char *path;
    inode *file;
} name;

typedef struct {
    name *list;
    size_t count, room;
} names;

enum { CREATED, RENAMED, REMOVED };

typedef struct {
    int kind;
    char *path, *to;
    inode *file;
} change;

typedef struct held_lock {
    char *path;
    uint64_t holder;
    struct held_lock *next;
} held_lock;

struct fault_disk {
    sqlite3_vfs vfs;             // must be first: SQLite passes a pointer to it, which we cast
    pthread_mutex_t mutex;
    int refs;                    // references by the owner and by open handles
    uint64_t epoch;              // grows with each crash; handles of an older epoch are invalid
    names now, durable;
    change *changes;             // changes of names that are not yet durable, oldest first
    size_t change_count, change_room;
    held_lock *locks;
    uint64_t next_holder;
    uint64_t capacity;             // in bytes; 0 for no limit
    int fullness;                  // how the disk reports that it is full, FAULT_FULL_...
    uint64_t fail_write, fail_sync, fail_look, halt;
    int halted;
    uint64_t random;
    int64_t time;
    fault_counters counters;
    void (*hook)(void *context);
    void *hook_context;
};

// The caller must have locked the disk for all of these.
uint64_t fault_random(uint64_t *state);
inode *fault_find(fault_disk *disk, const char *path);
inode *fault_make(fault_disk *disk, const char *path);
inode *fault_make_nameless(void);
void fault_retain(inode *file);
void fault_release(inode *file);
uint64_t fault_used(const fault_disk *disk);
int fault_read(fault_disk *disk, inode *file, uint64_t offset, void *buffer, size_t count, size_t *got);
int fault_write(fault_disk *disk, inode *file, uint64_t offset, const void *bytes, size_t count);
int fault_truncate(fault_disk *disk, inode *file, uint64_t size);
int fault_sync(fault_disk *disk, inode *file);
int fault_sync_directory(fault_disk *disk, const char *path);
int fault_sync_parent(fault_disk *disk, const char *path);
int fault_remove(fault_disk *disk, const char *path);

// Unlocks the disk, then tells the hook that an operation is done.
void fault_done(fault_disk *disk);
void fault_disk_release(fault_disk *disk);
void fault_vfs_setup(fault_disk *disk, const char *name);

#endif
