// The system's SQLite.
#ifndef C_SQLITE_H
#define C_SQLITE_H

#include <sqlite3.h>

// From this call on, SQLite accepts text in double quotes only as a name, never as a string. This function is in C because
// Swift can't call variadic functions.
static inline int csqlite_demand_quotes(sqlite3 *connection) {
    int code = sqlite3_db_config(connection, SQLITE_DBCONFIG_DQS_DDL, 0, (int *)0);
    return code != SQLITE_OK ? code : sqlite3_db_config(connection, SQLITE_DBCONFIG_DQS_DML, 0, (int *)0);
}

// Gets the last errno for the database and for its journal or write-ahead log; 0 for none. It is needed because SQLite has
// a separate code only for ENOSPC, and because a failed COMMIT does not set sqlite3_system_errno().
static inline void csqlite_last_errnos(sqlite3 *connection, int *database, int *journal) {
    sqlite3_file *file = 0;
    *database = *journal = 0;
    sqlite3_file_control(connection, "main", SQLITE_FCNTL_LAST_ERRNO, database);
    sqlite3_file_control(connection, "main", SQLITE_FCNTL_JOURNAL_POINTER, &file);
    if (file && file->pMethods) file->pMethods->xFileControl(file, SQLITE_FCNTL_LAST_ERRNO, journal);
}

static inline void csqlite_bind_empty_text(sqlite3_stmt *statement, int position) {
    sqlite3_bind_text(statement, position, "", 0, SQLITE_STATIC);
}

// The open file of the write-ahead log, or null.
static inline sqlite3_file *csqlite_wal(sqlite3 *connection) {
    sqlite3_file *file = 0;
    sqlite3_file_control(connection, "main", SQLITE_FCNTL_JOURNAL_POINTER, &file);
    return file && file->pMethods ? file : 0;
}

// Reads from the open file of the database.
static inline int csqlite_read(sqlite3 *connection, void *bytes, int count, sqlite3_int64 offset) {
    sqlite3_file *file = 0;
    sqlite3_file_control(connection, "main", SQLITE_FCNTL_FILE_POINTER, &file);
    return file && file->pMethods ? file->pMethods->xRead(file, bytes, count, offset) : SQLITE_MISUSE;
}

static inline int csqlite_sync(sqlite3_file *file) { return file->pMethods->xSync(file, SQLITE_SYNC_FULL); }

static inline int csqlite_truncate(sqlite3_file *file) { return file->pMethods->xTruncate(file, 0); }

// Overwrites the first `bytes` of the file. One write may have less than 128 KiB (seekAndWriteFd in SQLite's os_unix.c).
static inline int csqlite_write_zeros(sqlite3_file *file, sqlite3_int64 bytes) {
    static char zeros[65536];
    int code = SQLITE_OK;
    for (sqlite3_int64 at = 0; at < bytes && code == SQLITE_OK; at += sizeof zeros) {
        sqlite3_int64 left = bytes - at;
        code = file->pMethods->xWrite(file, zeros, left < (sqlite3_int64)sizeof zeros ? (int)left : (int)sizeof zeros, at);
    }
    return code;
}

#endif
