import SwiftASN1
import Units

/// A PEM block (RFC 7468): bytes with a label.
public struct PEM: Sendable, Equatable {
    /// The label, such as `CERTIFICATE`.
    public var label: String
    public var bytes: [UInt8]

    public init(label: String, bytes: [UInt8]) {
        self.label = label
        self.bytes = bytes
    }

    /// Reads a text that contains exactly one block. Other text is ignored.
    public init(_ text: String) throws(CryptographyError) {
        let blocks = try Self.all(in: text)
        guard let block = blocks.first, blocks.count == 1 else { throw .malformed("not one block of PEM") }
        self = block
    }

    /// The text has no line break at the end.
    public var text: String { PEMDocument(type: self.label, derBytes: self.bytes).pemString }

    /// All blocks in a text, in order. Text between them is ignored. Lines may be indented and have any length, because
    /// people paste them into configuration files (RFC 7468 §2), and such texts are stored. `PEMDocument` reads only lines of
    /// 64 characters: it refuses 4 of the 6 pasted forms in `PEMTests`.
    public static func all(in text: String) throws(CryptographyError) -> [PEM] {
        var blocks: [PEM] = []
        var open: String?
        var lines: [Substring.UTF8View] = []
        for line in text.utf8[...].split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false) {
            // Windows Notepad begins a file with a byte order mark, and a bundle may be joined from such files.
            let line = Self.trim(line.starts(with: [0xEF, 0xBB, 0xBF]) ? line.dropFirst(3) : line)
            guard let label = open else {
                open = Self.label(line, "-----BEGIN ")
                lines = []
                continue
            }
            guard line.starts(with: "-----END ".utf8) else {
                lines.append(line)
                continue
            }
            guard Self.label(line, "-----END ") == label else { throw .malformed("PEM: another end") }
            blocks.append(PEM(label: label, bytes: try Self.decode(lines)))
            open = nil
        }
        guard open == nil else { throw .malformed("PEM: no end") }
        return blocks
    }

    private static func label(_ line: Substring.UTF8View, _ start: String) -> String? {
        let end = "-----"
        guard line.starts(with: start.utf8), line.count >= start.utf8.count + end.utf8.count,
            line.suffix(end.utf8.count).elementsEqual(end.utf8)
        else { return nil }
        return String(line.dropFirst(start.utf8.count).dropLast(end.utf8.count))
    }

    private static func trim(_ line: Substring.UTF8View) -> Substring.UTF8View {
        func isSpace(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") || byte == 0x0D }
        let end = line.lastIndex { !isSpace($0) }.map { line.index(after: $0) } ?? line.startIndex
        return line[..<end].drop(while: isSpace)
    }

    private static func decode(_ lines: [Substring.UTF8View]) throws(CryptographyError) -> [UInt8] {
        let written: [UInt8] = Array(lines.joined())
        // Stored keys and certificates may have more `=` than they need.
        let letters: Int = written.lastIndex { $0 != UInt8(ascii: "=") }.map { $0 + 1 } ?? 0
        let text = String(decoding: written.prefix((letters + 3) / 4 * 4), as: UTF8.self)
        guard let bytes = try? Base64.decode(text), !bytes.isEmpty else {
            throw .malformed("PEM: not base64")
        }
        return bytes
    }
}
