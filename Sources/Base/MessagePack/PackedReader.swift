/// Reads values of MessagePack from bytes that may be hostile. No length makes room before its bytes are there.
public struct PackedReader {
    public enum Failure: Error, Sendable, Equatable {
        /// The bytes end within a value.
        case cutOff
        case malformed(String)
    }

    private let input: [UInt8]
    /// Where the next value begins. It means nothing after a failure.
    public private(set) var offset: Int
    /// How many values may still be read, counting those in arrays and maps. Each takes 32 bytes of memory or more.
    public private(set) var valuesLeft: Int

    private static let deepest: Int = 64

    public init(_ input: [UInt8], at offset: Int = 0, mostValues: Int = 1 << 20) {
        (self.input, self.offset, self.valuesLeft) = (input, offset, mostValues)
    }

    public var isAtEnd: Bool { self.offset >= self.input.count }

    public mutating func next() throws(Failure) -> PackedValue { try self.value(depth: 0) }

    private mutating func value(depth: Int) throws(Failure) -> PackedValue {
        guard depth < Self.deepest else { throw .malformed("values are nested more than \(Self.deepest) deep") }
        guard self.valuesLeft > 0 else { throw .malformed("a value has too many parts") }
        self.valuesLeft -= 1
        let marker: UInt8 = .init(try self.number(size: 1))
        switch marker {
        case 0x00...0x7F: return .unsigned(UInt64(marker))
        case 0x80...0x8F: return try self.map(UInt64(marker & 0x0F), depth)
        case 0x90...0x9F: return try self.array(UInt64(marker & 0x0F), depth)
        case 0xA0...0xBF: return try self.raw(UInt64(marker & 0x1F))
        case 0xC0: return .null
        case 0xC2, 0xC3: return .bool(marker == 0xC3)
        case 0xC4...0xC6: return try self.raw(try self.number(size: 1 << Int(marker - 0xC4)))
        case 0xC7...0xC9: return try self.skipExtension(try self.number(size: 1 << Int(marker - 0xC7)))
        case 0xCA:
            // 0.1 must not become 0.10000000149.
            let short: Float = .init(bitPattern: UInt32(try self.number(size: 4)))
            return .float(Double(short.description) ?? .nan)
        case 0xCB: return .float(Double(bitPattern: try self.number(size: 8)))
        case 0xCC...0xCF: return .unsigned(try self.number(size: 1 << Int(marker - 0xCC)))
        case 0xD0...0xD3:
            let size: Int = 1 << Int(marker - 0xD0)
            let number: Int64 = Int64(bitPattern: try self.number(size: size) << (64 - 8 * size)) >> (64 - 8 * size)
            return number < 0 ? .negative(number) : .unsigned(UInt64(number))
        case 0xD4...0xD8: return try self.skipExtension(1 << UInt64(marker - 0xD4))
        case 0xD9...0xDB: return try self.raw(try self.number(size: 1 << Int(marker - 0xD9)))
        case 0xDC, 0xDD: return try self.array(try self.number(size: 2 << Int(marker - 0xDC)), depth)
        case 0xDE, 0xDF: return try self.map(try self.number(size: 2 << Int(marker - 0xDE)), depth)
        case 0xE0...0xFF: return .negative(Int64(Int8(bitPattern: marker)))
        default: throw .malformed("the byte 0xC1 begins no value")
        }
    }

    private mutating func read(_ count: UInt64) throws(Failure) -> ArraySlice<UInt8> {
        guard !self.isAtEnd || count == 0, count <= UInt64(self.input.count - self.offset) else { throw .cutOff }
        defer { self.offset += Int(count) }
        return self.input[self.offset..<self.offset + Int(count)]
    }

    private mutating func number(size: Int) throws(Failure) -> UInt64 {
        try self.read(UInt64(size)).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private mutating func raw(_ count: UInt64) throws(Failure) -> PackedValue { .raw(Array(try self.read(count))) }

    private mutating func skipExtension(_ count: UInt64) throws(Failure) -> PackedValue {
        _ = try self.read(count + 1)
        return .null
    }

    private mutating func array(_ count: UInt64, _ depth: Int) throws(Failure) -> PackedValue {
        var elements: [PackedValue] = []
        for _ in 0..<count { elements.append(try self.value(depth: depth + 1)) }
        return .array(elements)
    }

    private mutating func map(_ count: UInt64, _ depth: Int) throws(Failure) -> PackedValue {
        var entries: [PackedValue.Entry] = []
        for _ in 0..<count {
            entries.append(PackedValue.Entry(try self.value(depth: depth + 1), try self.value(depth: depth + 1)))
        }
        return .map(entries)
    }
}
