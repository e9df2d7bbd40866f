import Glibc

/// All calls block.
public enum Folder {
    /// Follows symbolic links.
    public static func exists(_ path: String) -> Bool {
        var status: stat = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// In order of their bytes, without `.` and `..`. Foundation's listing would hide an error, and return a part.
    public static func names(in path: String) throws(FileFailure) -> [String] {
        guard let stream = opendir(path) else { throw FileFailure("open", path) }
        defer { closedir(stream) }
        return try self.names(in: path) { readdir(stream) }
    }

    /// `next` returns nil both at the end and after an error. Only `errno` tells them apart, and a success does not
    /// reset it (readdir(3)).
    public static func names(in path: String, next: () -> UnsafeMutablePointer<dirent>?) throws(FileFailure)
        -> [String]
    {
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = next() else {
                if errno != 0 { throw FileFailure("readdir", path) }
                return names.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
            }
            let name: String = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != "." && name != ".." { names.append(name) }
        }
    }

    /// The paths of what is in a folder, in the same order, without subfolders.
    public static func files(in path: String) throws(FileFailure) -> [String] {
        try self.names(in: path).map { path + (path.hasSuffix("/") ? "" : "/") + $0 }.filter { !self.exists($0) }
    }

    /// Returns when the disk has the names in the folder.
    public static func synchronize(_ path: String) throws(FileFailure) {
        try OpenFile(folder: path).synchronizeIfPossible()
    }

    /// Returns when the disk has the name of a file. A user who may enter its folder but not list it has created nothing there.
    public static func synchronize(parentOf path: String) throws(FileFailure) {
        let parent: String = path.split(separator: "/", omittingEmptySubsequences: false).dropLast().joined(
            separator: "/")
        do { try self.synchronize(parent.isEmpty ? (path.hasPrefix("/") ? "/" : ".") : parent) } catch {
            if error.code != EACCES { throw error }
        }
    }
}
