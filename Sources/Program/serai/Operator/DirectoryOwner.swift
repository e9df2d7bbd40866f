import Files
import FoundationEssentials
import Glibc
import RaftRecovery
import Storage
import Terminal

/// Lets root work in a server's data directory as the user who owns it. The server can then use all files, and a link that this
/// user has put there leads nowhere new.
struct DirectoryOwner {
    private let directory: String
    private let folders: [String]
    private let user: uid_t
    private let group: gid_t

    /// Runs `body` as the owner. The change concerns all threads.
    static func acting<Value>(in directory: String, _ body: () async throws -> Value) async throws -> Value {
        let owner = DirectoryOwner(directory)
        try owner.refuseLinks(in: owner.folders.dropFirst(), alsoFolders: false)
        guard geteuid() == 0, owner.user != 0 else { return try await body() }
        let restore = try owner.become()
        // The owner may be unable to reach the folder from outside of its container.
        if !Self.exists(directory) {
            restore()
            return try await owner.actingAsRoot(body)
        }
        defer { restore() }
        return try await body()
    }

    private init(_ directory: String) {
        let log = ServerFolder.log(directory)
        var status = stat()
        // A server that runs as root may have its log in the directory of another user.
        if lstat(log, &status) != 0 || status.st_mode & S_IFMT != S_IFDIR { stat(directory, &status) }
        self.directory = directory
        self.folders = [directory, log, log + "/snapshots"]
        (self.user, self.group) = (status.st_uid, status.st_gid)
    }

    /// The folders of the logs from before recoveries.
    private var copies: [String] {
        ((try? PosixFileSystem().list(self.directory)) ?? []).filter { $0.hasPrefix(LogCopy.namePrefix) }
            .flatMap { ["\(self.directory)/\($0)", "\(self.directory)/\($0)/snapshots"] }
    }

    private static func exists(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0
    }

    /// - Returns: a function that makes this process root again.
    private func become() throws -> () -> Void {
        var groups = [gid_t](repeating: 0, count: Int(max(0, getgroups(0, nil))))
        _ = getgroups(Int32(groups.count), &groups)
        let (ownGroup, scratch) = (getegid(), getenv("TMPDIR").map { String(cString: $0) })
        let restore = { [groups] in
            _ = seteuid(0)
            _ = setegid(ownGroup)
            _ = setgroups(groups.count, groups)
            if let scratch { setenv("TMPDIR", scratch, 1) }
        }
        let hasGroups = getpwuid(self.user).map { initgroups($0.pointee.pw_name, self.group) } ?? setgroups(0, nil)
        guard hasGroups == 0, setegid(self.group) == 0, seteuid(self.user) == 0 else {
            let reason = systemReason()
            restore()
            throw CommandFailure("Error! Can't act as user \(self.user), who owns \(self.directory): \(reason)")
        }
        if let scratch, faccessat(AT_FDCWD, scratch, W_OK | X_OK, AT_EACCESS) != 0 { unsetenv("TMPDIR") }
        return restore
    }

    /// Gives the new files to the owner afterwards.
    private func actingAsRoot<Value>(_ body: () async throws -> Value) async throws -> Value {
        try self.refuseLinks(in: (self.folders + self.copies)[...], alsoFolders: true)
        defer {
            let folders: [String] = self.folders + self.copies
            for (path, status) in Self.entries(in: folders[...])
            where status.st_uid == 0 && (status.st_nlink == 1 || folders.contains(path)) {
                lchown(path, self.user, self.group)
            }
        }
        return try await body()
    }

    /// A server makes no links. The folder of the log or of the snapshots may be one, to another disk.
    private func refuseLinks(in folders: ArraySlice<String>, alsoFolders: Bool) throws {
        for (path, status) in Self.entries(in: folders)
        where status.st_mode & S_IFMT == S_IFLNK && (alsoFolders || !self.folders.contains(path)) {
            throw CommandFailure("Error! \(path) is a link, which this command does not follow. Nothing was changed.")
        }
    }

    private static func entries(in folders: ArraySlice<String>) -> [(path: String, status: stat)] {
        folders.flatMap { folder in
            ((try? PosixFileSystem().list(folder)) ?? []).compactMap { name in
                var status = stat()
                return lstat("\(folder)/\(name)", &status) == 0 ? ("\(folder)/\(name)", status) : nil
            }
        }
    }
}
