import Cryptography
import MessagePack

/// The first byte of each message in Consul's gossip (HashiCorp's memberlist, protocol 2).
enum GossipKind: UInt8 {
    case ping = 0
    case indirectPing = 1
    case ack = 2
    case suspect = 3
    case alive = 4
    case dead = 5
    case pushPull = 6
    case compound = 7
    case user = 8
    case compressed = 9
    case encrypted = 10
    case checksummed = 12

    func message(_ fields: KeyValuePairs<String, PackedValue>) -> [UInt8] {
        [self.rawValue] + PackedValue(fields).encoded
    }
}

/// Encrypts, decrypts and unpacks the messages of Consul's gossip.
public struct GossipWire: Sendable {
    /// The first key encrypts. Empty if the gossip is not encrypted.
    private let keys: [SecretBytes]

    /// This size is enough for 50,000 members.
    static let largestStream: Int = 20 << 20
    private static let largestPacket: Int = 256 << 10

    public init(keys: [[UInt8]]) { self.keys = keys.map { SecretBytes($0) } }

    // MARK: - UDP

    func packet(_ message: [UInt8]) -> [UInt8] { self.keys.isEmpty ? message : self.seal(message, place: []) }

    /// Empty for a packet that can't be read.
    public func messages(inPacket packet: [UInt8]) -> [[UInt8]] {
        guard let plain = self.keys.isEmpty ? packet : self.open(packet[...], place: []) else { return [] }
        var room: Int = Self.largestPacket
        return Self.parts(of: plain[...], depth: 0, room: &room)
    }

    /// - Parameter room: how many bytes may still be decompressed.
    private static func parts(of message: ArraySlice<UInt8>, depth: Int, room: inout Int) -> [[UInt8]] {
        guard depth < 6, let first = message.first else { return [] }
        var rest: ArraySlice<UInt8> = message.dropFirst()
        switch GossipKind(rawValue: first) {
        // UDP has a checksum of its own.
        case .checksummed?: return self.parts(of: rest.dropFirst(4), depth: depth + 1, room: &room)
        case .compressed?:
            var reader: PackedReader = .init(Array(rest), mostValues: 16)
            let plain: [UInt8]? = (try? reader.next()).flatMap { decompressLZW($0["Buf"].bytes, atMost: room) }
            room -= plain?.count ?? room
            return self.parts(of: (plain ?? [])[...], depth: depth + 1, room: &room)
        case .compound?:
            let count: Int = .init(rest.popFirst() ?? 0)
            var (lengths, found): (ArraySlice<UInt8>, [[UInt8]]) = (rest.prefix(2 * count), [])
            rest = rest.dropFirst(2 * count)
            while let high = lengths.popFirst(), let low = lengths.popFirst(), Int(high) << 8 | Int(low) <= rest.count {
                let length: Int = Int(high) << 8 | Int(low)
                found += self.parts(of: rest.prefix(length), depth: depth + 1, room: &room)
                rest = rest.dropFirst(length)
            }
            return found
        default: return [Array(message)]
        }
    }

    // MARK: - TCP

    func stream(_ message: [UInt8]) -> [UInt8] {
        if self.keys.isEmpty { return message }
        let length: UInt32 = .init(1 + SealedBox.overhead + message.count)
        let head: [UInt8] = [GossipKind.encrypted.rawValue] + withUnsafeBytes(of: length.bigEndian) { Array($0) }
        return head + self.seal(message, place: head)
    }

    /// The one message of a connection: its kind and its values.
    /// - Throws: `cutOff` while more bytes are needed.
    public func message(inStream bytes: [UInt8]) throws(PackedReader.Failure) -> (kind: UInt8, values: [PackedValue]) {
        guard let first = bytes.first else { throw .cutOff }
        guard (first == GossipKind.encrypted.rawValue) == !self.keys.isEmpty else {
            throw .malformed("only one side encrypts the gossip")
        }
        var plain: [UInt8] = bytes
        if !self.keys.isEmpty {
            guard bytes.count >= 5 else { throw .cutOff }
            let length: Int = bytes[1..<5].reduce(0) { $0 << 8 | Int($1) }
            guard bytes.count - 5 >= length else { throw .cutOff }
            guard let opened = self.open(bytes[5..<5 + length], place: Array(bytes[..<5])) else {
                throw .malformed("no gossip key fits")
            }
            plain = opened
        }
        if plain.first == GossipKind.compressed.rawValue {
            var reader: PackedReader = .init(plain, at: 1, mostValues: 16)
            guard let inner = decompressLZW(try reader.next()["Buf"].bytes, atMost: Self.largestStream) else {
                throw .malformed("the message can't be decompressed")
            }
            plain = inner
        }
        guard let kind = plain.first else { throw .malformed("the message is empty") }
        var reader: PackedReader = .init(plain, at: 1)
        var values: [PackedValue] = [try reader.next()]
        guard kind == GossipKind.pushPull.rawValue else { return (kind, values) }
        for _ in 0..<values[0]["Nodes"].number { values.append(try reader.next()) }
        // The sender would get a reset if its last bytes stayed unread.
        guard UInt64(plain.count - reader.offset) >= values[0]["UserStateLen"].number else { throw .cutOff }
        return (kind, values)
    }

    // MARK: - AES-GCM

    private func seal(_ message: [UInt8], place: [UInt8]) -> [UInt8] {
        let box: [UInt8]? = self.keys.first.flatMap {
            try? SealedBox.seal(message, key: $0, place: place, acceptsShortKey: true)
        }
        return [1] + (box ?? [])
    }

    /// The first byte is a version. Version 0 pads the content.
    private func open(_ bytes: ArraySlice<UInt8>, place: [UInt8]) -> [UInt8]? {
        guard let version = bytes.first, version <= 1 else { return nil }
        for key in self.keys {
            guard let plain = try? SealedBox.open(bytes.dropFirst(), key: key, place: place, acceptsShortKey: true)
            else {
                continue
            }
            return version == 1 ? plain : Array(plain.dropLast(Int(plain.last ?? 0)))
        }
        return nil
    }
}

/// LZW as in GIF: codes of 9 to 12 bits, the lowest bit first. Nil for damaged input, and beyond `limit` bytes.
func decompressLZW(_ input: [UInt8], atMost limit: Int) -> [UInt8]? {
    let (clear, end, firstFree): (Int, Int, Int) = (256, 257, 258)
    var output: [UInt8] = []
    // Each code stands for bytes that the output has already.
    var table: [Range<Int>] = []
    var (bits, bitCount, width): (Int, Int, Int) = (0, 0, 9)
    for byte in input {
        bits |= Int(byte) << bitCount
        bitCount += 8
        guard bitCount >= width else { continue }
        let code: Int = bits & (1 << width - 1)
        (bits, bitCount) = (bits >> width, bitCount - width)
        if code == end { return output }
        if code == clear {
            (table, width) = ([], 9)
            continue
        }
        let start: Int = output.count
        if code < clear {
            output.append(UInt8(code))
        } else {
            guard code - firstFree < table.count else { return nil }
            // The newest code ends with the byte that is written first here.
            for place in table[code - firstFree] { output.append(output[place]) }
        }
        guard output.count <= limit else { return nil }
        if firstFree + table.count < 1 << 12 { table.append(start..<output.count + 1) }
        if firstFree + table.count > 1 << width, width < 12 { width += 1 }
    }
    return nil
}
