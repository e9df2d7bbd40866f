import Files
import Glibc
import Gzip
import Terminal
import TextFiles

/// The lines of one file or of standard input, which may be compressed with gzip.
struct AuditInput {
    /// `-` for standard input.
    var path: String

    var name: String { self.path == "-" ? "standard input" : self.path }

    private static let pieceSize = 256 * 1024
    /// Longer lines are cut. No line of an audit file is so long.
    private static let lineMax = 4_096
    private static let others: [(mark: [UInt8], program: String)] = [
        ([0x28, 0xB5, 0x2F, 0xFD], "zstdcat"), ([0xFD, 0x37, 0x7A, 0x58, 0x5A], "xzcat"),
        ([0x42, 0x5A, 0x68], "bzcat"),
    ]

    /// - Parameter body: gets each line without its newline, and whether it had one. Returns false to stop.
    func eachLine(_ body: (ArraySlice<UInt8>, Bool) -> Bool) throws(CommandFailure) {
        var line: [UInt8] = []
        var goesOn = true
        var isFirst = true
        var form: String?
        try self.eachPiece { piece in
            if isFirst { form = PlainText.foreignForm(of: piece) }
            isFirst = false
            if form != nil { return false }
            var rest = piece[...]
            while goesOn, let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                line += rest[..<end].prefix(Self.lineMax - min(Self.lineMax, line.count))
                goesOn = body(line[...], true)
                line.removeAll(keepingCapacity: true)
                rest = rest[(end + 1)...]
            }
            line += rest.prefix(Self.lineMax - min(Self.lineMax, line.count))
            return goesOn
        }
        if let form {
            throw CommandFailure(
                "Error! \(self.name) was saved with \(form). The hashes cover every byte: use a binary copy", code: 2)
        }
        if goesOn, !line.isEmpty { _ = body(line[...], false) }
    }

    /// The content in pieces, decompressed.
    private func eachPiece(_ body: ([UInt8]) -> Bool) throws(CommandFailure) {
        let file = self.path == "-" ? 0 : open(self.path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw self.failure(errno) }
        defer { if file != 0 { close(file) } }
        var unpacker: GzipReader?
        var isFirst = true
        while true {
            let piece = try self.read(file)
            if piece.isEmpty {
                if let unpacker, !unpacker.isAtEnd { throw self.damaged }
                return
            }
            if isFirst {
                if piece.starts(with: [0x1F, 0x8B]) { unpacker = GzipReader() }
                if let other = Self.others.first(where: { piece.starts(with: $0.mark) }) {
                    throw CommandFailure(
                        "Error! \(self.name) is compressed: use \(other.program) \(self.path) | serai audit verify",
                        code: 2)
                }
            }
            isFirst = false
            guard unpacker != nil else {
                if !body(piece) { return }
                continue
            }
            if try !self.unpack(piece, with: &unpacker, body) { return }
        }
    }

    /// Several files that were compressed one after the other count as one.
    private func unpack(
        _ piece: [UInt8], with unpacker: inout GzipReader?, _ body: ([UInt8]) -> Bool
    ) throws(CommandFailure) -> Bool {
        var input = piece
        while let reader = unpacker, !input.isEmpty {
            if reader.isAtEnd {
                unpacker = GzipReader()
                continue
            }
            reader.feed(input)
            do throws(GzipReader.Damaged) {
                while let output = try reader.next() { if !body(output) { return false } }
            } catch {
                throw self.damaged
            }
            input = reader.isAtEnd ? reader.rest : []
        }
        return true
    }

    private func read(_ file: Int32) throws(CommandFailure) -> [UInt8] {
        var piece = [UInt8](repeating: 0, count: Self.pieceSize)
        while true {
            let count = piece.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
            if count >= 0 { return Array(piece[..<count]) }
            if errno != EINTR { throw self.failure(errno) }
        }
    }

    private var damaged: CommandFailure {
        CommandFailure("Error! \(self.name): the compressed data is damaged", code: 2)
    }

    private func failure(_ code: Int32) -> CommandFailure {
        CommandFailure("Error! \(self.name): \(systemReason(code).lowercased())", code: 2)
    }
}
