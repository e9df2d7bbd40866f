import FoundationEssentials
import Glibc
import Storage
import TextFiles
import Units

/// Reads files from the command line. Errors contain the system's reason.
package enum Files {
    /// Reads a text file in any of the forms that `PlainText` knows. `-` is standard input.
    package static func text(_ path: String) throws(FileFailure) -> String { try self.read(path, PlainText.string) }

    /// The same for a parser that finds invalid UTF-8 itself, and names its position.
    package static func document(_ path: String) throws(FileFailure) -> [UInt8] { try self.read(path, PlainText.bytes) }

    /// The same for certificates and keys.
    package static func pem(_ path: String) throws(FileFailure) -> [UInt8] { try self.read(path, PlainText.pem) }

    private static func read<Text>(
        _ path: String, _ convert: ([UInt8]) throws(PlainTextError) -> Text
    ) throws(FileFailure) -> Text {
        let bytes = path == "-" ? try self.standardInput() : try self.read(path)
        do throws(PlainTextError) {
            return try convert(bytes)
        } catch {
            throw FileFailure(path == "-" ? "standard input" : path, error)
        }
    }

    /// For raw values and backups. Reads until the end of the file instead of using its size, so that pipes work too: `<(…)`, `/dev/stdin`.
    package static func read(_ path: String) throws(FileFailure) -> [UInt8] {
        try OpenFile(reading: path).readToEnd()
    }

    package static func standardInput() throws(FileFailure) -> [UInt8] { try OpenFile.standardInput.readToEnd() }

    package static func isFolder(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// The system's reason for an error of `FileManager` or `Data`.
    package static func reason(_ error: any Error) -> String {
        guard let cause = (error as? CocoaError)?.underlying as? POSIXError else { return "\(error)" }
        return String(cString: strerror(cause.code.rawValue))
    }

    /// Returns the paths of the files in a folder, in lexical order. Subfolders are skipped.
    package static func list(_ folder: String) throws(FileFailure) -> [String] {
        let file = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard file >= 0 else { throw FileFailure("open", folder, errno) }
        close(file)
        let names: [String]
        // Foundation's own listing returns an incomplete list without an error when reading fails.
        do { names = try PosixFileSystem().list(folder) } catch { throw FileFailure("readdir", folder, EIO) }
        return names.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
            .map { folder + (folder.hasSuffix("/") ? "" : "/") + $0 }
            .filter { !self.isFolder($0) }
    }

    /// Replaces a file in one step, so that readers see either the old or the new content. Only its owner may read it.
    package static func replace(_ path: String, with bytes: [UInt8]) throws(FileFailure) {
        let folder = URL(fileURLWithPath: path).deletingLastPathComponent()
        try? FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        let copy = path + ".new-" + UUID().uuidString
        let file = open(copy, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw FileFailure("open", path, errno) }
        var failure = Output.write(bytes, to: file)
        if failure == nil, fsync(file) != 0 { failure = errno }
        close(file)
        if failure == nil, rename(copy, path) != 0 { failure = errno }
        guard let failure else { return }
        unlink(copy)
        throw FileFailure("write", path, failure)
    }

    /// For callers that read a file several times, which a pipe does not allow. Returns `path` for a regular file and
    /// otherwise a temporary copy, which the caller must remove.
    package static func regular(_ path: String) throws(FileFailure) -> String {
        let attributes = try? FileManager.default.attributesOfItem(atPath: path)
        if attributes?[.type] as? FileAttributeType == .typeRegular { return path }
        let bytes = try self.read(path)
        let copy = FileManager.default.temporaryDirectory.appendingPathComponent("serai-copy-" + UUID().uuidString).path
        let file = open(copy, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw FileFailure("open", copy, errno) }
        defer { close(file) }
        if let error = Output.write(bytes, to: file) {
            unlink(copy)
            throw FileFailure("write", copy, error)
        }
        return copy
    }
}

package struct FileFailure: Error, CustomStringConvertible {
    /// The same wording as Go's: `open web.json: no such file or directory`.
    package var text: String
    /// The system's words: `No such file or directory`.
    package var reason: String
    package var description: String { self.text }

    package init(_ call: String, _ path: String, _ error: Int32) {
        self.reason = String(cString: strerror(error))
        self.text = "\(call) \(Secret.shown(path: path)): \(self.reason.lowercased())"
    }

    fileprivate init(_ path: String, _ error: PlainTextError) {
        self.reason = "\(error)"
        self.text = "\(path): \(error)"
    }
}
