import Glibc

/// Keeps other users out of the files in which secrets may be. The data directory can't do that, because it may have
/// existed before, with any mode.
enum PrivateFiles {
    /// Call this before SQLite opens the file. It would create it with mode 644, and it gives its other files the same mode.
    static func prepare(database path: String) {
        // An existing file must not be opened here: closing it would end the locks of this process's other connections.
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        if file >= 0 { close(file) }
    }

    /// Takes all rights from group and others, for the files in a directory and below it. Earlier versions left files
    /// with mode 644. A file system that has no modes keeps working.
    /// - Parameter prefix: only for names in `directory` that begin with it.
    static func restrict(in directory: String, prefix: String = "", _ fileSystem: any FileSystem) {
        guard fileSystem is PosixFileSystem else { return }
        for name in (try? fileSystem.list(directory)) ?? [] where name.hasPrefix(prefix) {
            let path = "\(directory)/\(name)"
            var status = stat()
            guard lstat(path, &status) == 0 else { continue }
            if status.st_mode & S_IFMT == S_IFDIR { self.restrict(in: path, fileSystem) }
            if status.st_mode & S_IFMT == S_IFREG, status.st_mode & 0o077 != 0 { chmod(path, status.st_mode & 0o700) }
        }
    }
}
