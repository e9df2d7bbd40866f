import Files
import FoundationEssentials
import Glibc
import TextFiles

/// Reads files from the command line. Errors contain the system's reason.
public enum UserFiles {
    /// The size limit of most files. The largest value of a key has 14 MiB, and a third more in Base64.
    public static let bytesMax: Int = 32 << 20

    /// Reads a text file in UTF-8. `-` is standard input.
    public static func text(_ path: String, atMost most: Int = Self.bytesMax) throws(FileFailure) -> String {
        try self.convert(path, atMost: most, PlainText.string)
    }

    /// The same for a parser that finds invalid UTF-8 itself, and names its position.
    public static func document(_ path: String) throws(FileFailure) -> [UInt8] {
        try self.convert(path, PlainText.bytes)
    }

    /// The same for certificates and keys.
    public static func pem(_ path: String) throws(FileFailure) -> [UInt8] { try self.convert(path, PlainText.pem) }

    private static func convert<Text>(
        _ path: String, atMost most: Int = Self.bytesMax, _ convert: ([UInt8]) throws(PlainTextError) -> Text
    ) throws(FileFailure) -> Text {
        let bytes = path == "-" ? try self.standardInput(atMost: most) : try self.read(path, atMost: most)
        do throws(PlainTextError) {
            return try convert(bytes)
        } catch {
            throw FileFailure(contentOf: path == "-" ? "standard input" : path, "\(error)")
        }
    }

    /// For raw values. Pipes work too: `<(…)`, `/dev/stdin`.
    public static func read(_ path: String, atMost most: Int = Self.bytesMax) throws(FileFailure) -> [UInt8] {
        try self.read(OpenFile(reading: path), called: path, atMost: most)
    }

    public static func standardInput(atMost most: Int = Self.bytesMax) throws(FileFailure) -> [UInt8] {
        try self.read(.standardInput, called: "standard input", atMost: most)
    }

    private static func read(_ file: OpenFile, called name: String, atMost most: Int) throws(FileFailure) -> [UInt8] {
        do throws(FileFailure) {
            return try file.readToEnd(atMost: most)
        } catch {
            throw error.code == EFBIG ? FileFailure(contentOf: name, "it is larger than \(most >> 20) MiB") : error
        }
    }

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
