import Gzip
import NIOCore

/// Creates archives of files: tar (POSIX ustar) in gzip format (RFC 1952).
public enum Tar {
    static let blockBytes = 512
    /// An archive ends with two empty blocks.
    static let end = [UInt8](repeating: 0, count: 2 * blockBytes)

    /// - Parameter time: the time of all files in seconds since 1970.
    public static func gzip(_ files: [(name: String, bytes: [UInt8])], at time: UInt64) -> [UInt8] {
        let content = files.flatMap { self.entry($0.name, $0.bytes, at: time) } + self.end
        return GzipWriter().map { Array($0.write(content, isLast: true).readableBytesView) } ?? []
    }

    static func entry(_ name: String, _ bytes: [UInt8], at time: UInt64) -> [UInt8] {
        self.header(name, size: bytes.count, at: time) + bytes + self.padding(after: bytes.count)
    }

    /// Each file is padded to full blocks.
    static func padding(after size: Int) -> [UInt8] {
        [UInt8](repeating: 0, count: (self.blockBytes - size % self.blockBytes) % self.blockBytes)
    }

    static func header(_ name: String, size: Int, at time: UInt64) -> [UInt8] {
        var block = [UInt8](repeating: 0, count: self.blockBytes)
        func put(_ text: some Sequence<UInt8>, at offset: Int, atMost count: Int) {
            for (place, byte) in text.enumerated() where place < count { block[offset + place] = byte }
        }
        func octal(_ value: UInt64, _ digits: Int) -> [UInt8] {
            let text = String(value, radix: 8)
            return Array((String(repeating: "0", count: max(0, digits - text.utf8.count)) + text).utf8)
        }
        put(name.utf8, at: 0, atMost: 99)
        put(octal(0o600, 7), at: 100, atMost: 7)
        put(octal(0, 7), at: 108, atMost: 7)
        put(octal(0, 7), at: 116, atMost: 7)
        put(octal(UInt64(size), 11), at: 124, atMost: 11)
        put(octal(time, 11), at: 136, atMost: 11)
        block[156] = UInt8(ascii: "0")
        put("ustar\0".utf8, at: 257, atMost: 6)
        put("00".utf8, at: 263, atMost: 2)
        // For the checksum, its own eight bytes count as spaces.
        put([UInt8](repeating: UInt8(ascii: " "), count: 8), at: 148, atMost: 8)
        let sum = block.reduce(UInt64(0)) { $0 + UInt64($1) }
        put(octal(sum, 6) + [0], at: 148, atMost: 7)
        return block
    }

    /// A parsed header. Nil for an invalid one.
    struct Entry {
        var name: String
        var size: Int
        var isFile: Bool

        init?(header: ArraySlice<UInt8>) {
            let block = Array(header)
            guard block.count == Tar.blockBytes, block[257..<262].elementsEqual("ustar".utf8) else { return nil }
            let digits = String(decoding: block[124..<136].filter { (0x30...0x37).contains($0) }, as: UTF8.self)
            guard let size = Int(digits, radix: 8) else { return nil }
            self.name = String(decoding: block[0..<100].prefix { $0 != 0 }, as: UTF8.self)
            self.size = size
            self.isFile = block[156] == UInt8(ascii: "0") || block[156] == 0
        }
    }
}
