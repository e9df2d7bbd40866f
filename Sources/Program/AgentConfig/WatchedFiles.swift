import Files
import Glibc
import Sockets

/// The state of the files that `auto_reload_config` watches. Two values differ if a file was changed between them.
///
/// Each look follows the paths anew, so it also sees a file that was replaced by a rename, and a symbolic link that was
/// swapped anywhere in the path, as Kubernetes does it.
public struct WatchedFiles: Sendable, Equatable {
    private struct Source: Equatable {
        var path: String
        /// True if only the files of a folder count whose names end in `.hcl` or `.json`.
        var goesByName: Bool
    }

    private var sources: [Source] = []
    /// What `stat` says, by path. A missing file has no entry.
    private var stamps: [String: [Int]] = [:]

    /// Adds a file, or the files of a folder. Call it before they are read, so that no later change is missed.
    mutating func add(_ path: String, goesByName: Bool = false) {
        self.sources.append(Source(path: path, goesByName: goesByName))
        guard self.stampUnlessFolder(path) else { return }
        for name in (try? Folder.names(in: path)) ?? []
        where !goesByName || ConfigurationReader.syntax(of: name) != nil {
            _ = self.stampUnlessFolder("\(path)/\(name)")
        }
    }

    /// The same files as they are now. This call blocks.
    public func now() -> WatchedFiles {
        var found = WatchedFiles()
        for source in self.sources { found.add(source.path, goesByName: source.goesByName) }
        return found
    }

    /// Returns true for a folder.
    private mutating func stampUnlessFolder(_ path: String) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        if status.st_mode & S_IFMT == S_IFDIR { return true }
        // The time of the last change of status also moves with the mode, and no program can set it back.
        self.stamps[path] = [
            Int(truncatingIfNeeded: status.st_dev), Int(truncatingIfNeeded: status.st_ino), Int(status.st_size),
            status.st_ctim.tv_sec, status.st_ctim.tv_nsec,
        ]
        return false
    }
}

extension AgentConfiguration {
    /// The certificates, keys and CAs that a reload reads.
    public var tlsFiles: [String] {
        let listeners = [self.https, self.xdsTLS].flatMap { settings -> [String?] in
            let identity = settings?.identity
            return [identity?.certificateFile, identity?.keyFile, settings?.authorityFile, settings?.authorityFolder]
        }
        let checks = self.checkTLS
        return (listeners + [checks?.certificate, checks?.key, checks?.authority, checks?.authorityFolder])
            .compactMap { $0 }
    }
}
