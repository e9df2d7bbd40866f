import Files
import FoundationEssentials
import Glibc
import TextFiles

/// Reads files from the command line. Errors contain the system's reason.
public enum UserFiles {
    /// Reads a text file in any of the forms that `PlainText` knows. `-` is standard input.
    public static func text(_ path: String) throws(FileFailure) -> String { try self.read(path, PlainText.string) }

    /// The same for a parser that finds invalid UTF-8 itself, and names its position.
    public static func document(_ path: String) throws(FileFailure) -> [UInt8] { try self.read(path, PlainText.bytes) }

    /// The same for certificates and keys.
    public static func pem(_ path: String) throws(FileFailure) -> [UInt8] { try self.read(path, PlainText.pem) }

    private static func read<Text>(
        _ path: String, _ convert: ([UInt8]) throws(PlainTextError) -> Text
    ) throws(FileFailure) -> Text {
        let bytes = path == "-" ? try self.standardInput() : try self.read(path)
        do throws(PlainTextError) {
            return try convert(bytes)
        } catch {
            throw FileFailure(contentOf: path == "-" ? "standard input" : path, "\(error)")
        }
    }

    /// For raw values and backups. Reads until the end of the file instead of using its size, so that pipes work too: `<(…)`, `/dev/stdin`.
    public static func read(_ path: String) throws(FileFailure) -> [UInt8] {
        try OpenFile(reading: path).readToEnd()
    }

    public static func standardInput() throws(FileFailure) -> [UInt8] { try OpenFile.standardInput.readToEnd() }

    /// The system's reason for an error of `FileManager` or `Data`.
    public static func reason(_ error: any Error) -> String {
        guard let cause = (error as? CocoaError)?.underlying as? POSIXError else { return "\(error)" }
        return systemReason(cause.code.rawValue)
    }

    /// Replaces a file in one step, and creates its folder. Only its owner may read it.
    public static func replace(_ path: String, with bytes: [UInt8]) throws(FileFailure) {
        let folder = URL(fileURLWithPath: path).deletingLastPathComponent()
        try? FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        do { try OpenFile.replace(path, by: bytes, via: path + ".new-" + UUID().uuidString) } catch {
            throw FileFailure(error.call == "open" ? "open" : "write", path, error.code)
        }
    }
}
