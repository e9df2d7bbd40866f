import FoundationEssentials
import SwiftProtobuf

/// The counterpart of `WireWriter`. It reads what that writes. SwiftProtobuf reads everything else again from the beginning:
/// other types of fields, unknown fields, and invalid bytes. So only SwiftProtobuf refuses a message.
struct WireReader: SwiftProtobuf.Decoder {
    private let bytes: UnsafeRawBufferPointer
    private var position = 0
    /// The end of the innermost message.
    private var end: Int
    private var depth = 0
    /// The wire type of the field whose tag was read, but not its value.
    private var unread: WireType?

    /// Batches can contain batches, and each level needs room on the stack.
    private static let depthMax = 12
    private static let fieldNumberMax: UInt64 = 1 << 29 - 1

    private init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
        self.end = bytes.count
    }

    static func message<M: SwiftProtobuf.Message>(_ bytes: UnsafeRawBufferPointer) throws -> M {
        var reader = WireReader(bytes)
        var message = M()
        do { try message.decodeMessage(decoder: &reader) } catch { return try M(serializedBytes: bytes.bytes) }
        return message
    }

    @inline(__always)
    private mutating func varint() throws -> UInt64 {
        var (number, shift): (UInt64, UInt64) = (0, 0)
        while self.position < self.end {
            let byte = self.bytes[self.position]
            self.position &+= 1
            // The tenth byte has room for one bit.
            if shift == 63, byte > 1 { break }
            number |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return number }
            shift &+= 7
        }
        throw UnusualWire()
    }

    @inline(never)
    private mutating func number(_ type: WireType = .varint, atMost limit: UInt64 = .max) throws -> UInt64 {
        guard self.unread == type else { throw UnusualWire() }
        self.unread = nil
        let number = try self.varint()
        guard number <= limit else { throw UnusualWire() }
        return number
    }

    /// The length of the field's value, which lies within the innermost message.
    private mutating func length() throws -> Int {
        let length = try self.number(.sized)
        guard length <= UInt64(self.end - self.position) else { throw UnusualWire() }
        return Int(length)
    }

    private mutating func sized() throws -> UnsafeRawBufferPointer {
        let length = try self.length()
        defer { self.position += length }
        return UnsafeRawBufferPointer(rebasing: self.bytes[self.position..<self.position + length])
    }

    private mutating func read(into message: inout some Message) throws {
        guard self.depth < Self.depthMax else { throw UnusualWire() }
        let (outer, length) = (self.end, try self.length())
        (self.end, self.depth) = (self.position + length, self.depth + 1)
        try message.decodeMessage(decoder: &self)
        (self.end, self.depth) = (outer, self.depth - 1)
    }

    // MARK: - Fields

    @inline(never)
    mutating func nextFieldNumber() throws -> Int? {
        // The message did not know the last field.
        if self.unread != nil { throw UnusualWire() }
        if self.position == self.end { return nil }
        let (first, tag) = (self.position, try self.varint())
        guard let type = WireType(rawValue: tag & 7), tag >> 3 > 0, tag >> 3 <= Self.fieldNumberMax,
            self.position - first <= 5
        else { throw UnusualWire() }
        self.unread = type
        return Int(tag >> 3)
    }

    func handleConflictingOneOf() throws { throw UnusualWire() }

    mutating func decodeSingularUInt64Field(value: inout UInt64) throws { value = try self.number() }

    mutating func decodeSingularUInt32Field(value: inout UInt32) throws {
        value = UInt32(try self.number(atMost: UInt64(UInt32.max)))
    }

    @inline(never)
    mutating func decodeSingularFixed64Field(value: inout UInt64) throws {
        guard self.unread == .fixed64, self.end - self.position >= 8 else { throw UnusualWire() }
        value = UInt64(littleEndian: self.bytes.loadUnaligned(fromByteOffset: self.position, as: UInt64.self))
        (self.unread, self.position) = (nil, self.position + 8)
    }

    mutating func decodeSingularDoubleField(value: inout Double) throws {
        var bits: UInt64 = 0
        try self.decodeSingularFixed64Field(value: &bits)
        value = Double(bitPattern: bits)
    }

    mutating func decodeRepeatedDoubleField(value: inout [Double]) throws {
        let bytes: UnsafeRawBufferPointer = try self.sized()
        guard value.isEmpty, bytes.count.isMultiple(of: 8) else { throw UnusualWire() }
        value = (0..<bytes.count / 8).map {
            Double(bitPattern: UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self)))
        }
    }

    mutating func decodeSingularBoolField(value: inout Bool) throws { value = try self.number() != 0 }
    mutating func decodeSingularBoolField(value: inout Bool?) throws { value = try self.number() != 0 }

    mutating func decodeSingularEnumField<E: Enum>(value: inout E) throws where E.RawValue == Int {
        guard let known = E(rawValue: Int(try self.number(atMost: UInt64(Int32.max)))) else { throw UnusualWire() }
        value = known
    }

    @inline(never)
    mutating func decodeSingularStringField(value: inout String) throws {
        let bytes = try self.sized()
        // Only SwiftProtobuf judges whether other bytes are valid UTF-8.
        guard bytes.allSatisfy({ $0 < 0x80 }) else { throw UnusualWire() }
        value = bytes.withMemoryRebound(to: UInt8.self) { String(decoding: $0, as: UTF8.self) }
    }

    @inline(never)
    mutating func decodeRepeatedStringField(value: inout [String]) throws {
        var text: String = ""
        try self.decodeSingularStringField(value: &text)
        value.append(text)
    }

    @inline(never)
    mutating func decodeSingularBytesField(value: inout Data) throws { value = Data(copying: try self.sized()) }

    mutating func decodeSingularMessageField<M: Message>(value: inout M?) throws {
        // Protobuf merges a field that comes twice.
        guard case nil = value else { throw UnusualWire() }
        var message = M()
        try self.read(into: &message)
        value = message
    }

    mutating func decodeRepeatedMessageField<M: Message>(value: inout [M]) throws {
        var message = M()
        try self.read(into: &message)
        value.append(message)
    }
}
