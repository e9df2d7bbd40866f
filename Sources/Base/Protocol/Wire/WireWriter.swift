import FoundationEssentials
import SwiftProtobuf

/// Encodes the generated messages of this module to the same bytes as SwiftProtobuf.
///
/// SwiftProtobuf's encoder is in another module, so each field costs it several indirect calls, and it measures a nested
/// message once for each level above it. This one is compiled together with the messages and visits each field once. It knows
/// only the types of fields that frequent messages have, and leaves a message with any other to SwiftProtobuf.
///
/// With `WireReader`, writing and reading the log entry of a put of 100 bytes takes 9,100 instructions instead of 14,100. The
/// request that forwards it takes 11,500 instead of 23,300. A whole put takes 196,000 on a server, and 124,000 on an agent.
struct WireWriter: SwiftProtobuf.Visitor {
    private var start: UnsafeMutableRawPointer
    private var capacity: Int
    private var count = 0
    /// False while `start` is the caller's memory.
    private var ownsMemory = false

    /// Protobuf's limit for a message.
    private static let bytesMax = Int(Int32.max)
    /// A tag and a number have at most 5 and 10 bytes.
    private static let fieldBytesMax = 15

    /// Nil if the message has 2 GiB or more.
    static func bytes(of message: some SwiftProtobuf.Message) -> [UInt8]? {
        withUnsafeTemporaryAllocation(byteCount: 1024, alignment: 1) { memory in
            guard let start = memory.baseAddress else { return nil }
            var writer = WireWriter(start: start, capacity: memory.count)
            defer { if writer.ownsMemory { writer.start.deallocate() } }
            do { try message.traverse(visitor: &writer) } catch { return try? message.serializedBytes() }
            if writer.count >= Self.bytesMax { return nil }
            return [UInt8](copying: UnsafeRawBufferPointer(start: writer.start, count: writer.count))
        }
    }

    @inline(__always)
    private mutating func reserve(_ more: Int) {
        if self.capacity - self.count < more { self.grow(by: more) }
    }

    @inline(never)
    private mutating func grow(by more: Int) {
        let capacity = max(2 * self.capacity, self.count + more + 256)
        let larger = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 1)
        larger.copyMemory(from: self.start, byteCount: self.count)
        if self.ownsMemory { self.start.deallocate() }
        (self.start, self.capacity, self.ownsMemory) = (larger, capacity, true)
    }

    /// Writes a varint into reserved room.
    /// - Returns: the position after it.
    @inline(__always)
    private func put(_ number: UInt64, at position: Int) -> Int {
        var (rest, position) = (number, position)
        while rest >= 0x80 {
            self.start.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, toByteOffset: position, as: UInt8.self)
            (rest, position) = (rest >> 7, position &+ 1)
        }
        self.start.storeBytes(of: UInt8(truncatingIfNeeded: rest), toByteOffset: position, as: UInt8.self)
        return position &+ 1
    }

    @inline(never)
    private mutating func put(_ number: UInt64, _ type: WireType, field: Int) {
        self.reserve(Self.fieldBytesMax)
        self.count = self.put(number, at: self.put(UInt64(field) << 3 | type.rawValue, at: self.count))
    }

    private mutating func put(_ bytes: UnsafeRawBufferPointer, field: Int) {
        self.put(UInt64(bytes.count), .sized, field: field)
        guard let source = bytes.baseAddress else { return }
        self.reserve(bytes.count)
        (self.start + self.count).copyMemory(from: source, byteCount: bytes.count)
        self.count += bytes.count
    }

    /// Writes the length of the message that begins at `first` and ends here. One byte was left for it; a message of 128
    /// bytes or more is moved to make room for the others.
    @inline(never)
    private mutating func putLength(ofMessageAt first: Int) {
        let length = self.count - first
        let extra = (Int.bitWidth - 1 - (length | 1).leadingZeroBitCount) / 7
        if extra > 0 {
            self.reserve(extra)
            (self.start + first + extra).copyMemory(from: self.start + first, byteCount: length)
            self.count += extra
        }
        _ = self.put(UInt64(length), at: first - 1)
    }

    // MARK: - Fields

    mutating func visitSingularUInt64Field(value: UInt64, fieldNumber: Int) {
        self.put(value, .varint, field: fieldNumber)
    }

    mutating func visitSingularUInt32Field(value: UInt32, fieldNumber: Int) {
        self.put(UInt64(value), .varint, field: fieldNumber)
    }

    @inline(never)
    mutating func visitSingularFixed64Field(value: UInt64, fieldNumber: Int) {
        self.reserve(Self.fieldBytesMax)
        let position: Int = self.put(UInt64(fieldNumber) << 3 | WireType.fixed64.rawValue, at: self.count)
        self.start.storeBytes(of: value.littleEndian, toByteOffset: position, as: UInt64.self)
        self.count = position + 8
    }

    mutating func visitSingularDoubleField(value: Double, fieldNumber: Int) {
        self.visitSingularFixed64Field(value: value.bitPattern, fieldNumber: fieldNumber)
    }

    mutating func visitPackedDoubleField(value: [Double], fieldNumber: Int) {
        value.map { $0.bitPattern.littleEndian }.withUnsafeBytes { self.put($0, field: fieldNumber) }
    }

    mutating func visitRepeatedStringField(value: [String], fieldNumber: Int) {
        for text in value { self.visitSingularStringField(value: text, fieldNumber: fieldNumber) }
    }

    mutating func visitSingularBoolField(value: Bool, fieldNumber: Int) {
        self.put(value ? 1 : 0, .varint, field: fieldNumber)
    }

    mutating func visitSingularEnumField<E: Enum>(value: E, fieldNumber: Int) {
        self.put(UInt64(truncatingIfNeeded: value.rawValue), .varint, field: fieldNumber)
    }

    @inline(never)
    mutating func visitSingularStringField(value: String, fieldNumber: Int) {
        var value = value
        value.withUTF8 { self.put(UnsafeRawBufferPointer($0), field: fieldNumber) }
    }

    @inline(never)
    mutating func visitSingularBytesField(value: Data, fieldNumber: Int) {
        value.withUnsafeBytes { self.put($0, field: fieldNumber) }
    }

    mutating func visitSingularMessageField<M: Message>(value: M, fieldNumber: Int) throws {
        self.put(0, .sized, field: fieldNumber)
        let first = self.count
        try value.traverse(visitor: &self)
        self.putLength(ofMessageAt: first)
    }

    mutating func visitRepeatedMessageField<M: Message>(value: [M], fieldNumber: Int) throws {
        for message in value { try self.visitSingularMessageField(value: message, fieldNumber: fieldNumber) }
    }

    // MARK: - Left to SwiftProtobuf

    // The protocol's defaults lead all other types of fields to these.
    func visitSingularFloatField(value: Float, fieldNumber: Int) throws { throw UnusualWire() }
    func visitSingularInt64Field(value: Int64, fieldNumber: Int) throws { throw UnusualWire() }
    func visitSingularFixed32Field(value: UInt32, fieldNumber: Int) throws { throw UnusualWire() }
    func visitPackedFixed64Field(value: [UInt64], fieldNumber: Int) throws { throw UnusualWire() }
    func visitPackedUInt32Field(value: [UInt32], fieldNumber: Int) throws { throw UnusualWire() }
    func visitPackedUInt64Field(value: [UInt64], fieldNumber: Int) throws { throw UnusualWire() }
    func visitPackedBoolField(value: [Bool], fieldNumber: Int) throws { throw UnusualWire() }
    func visitPackedEnumField<E: Enum>(value: [E], fieldNumber: Int) throws { throw UnusualWire() }
    func visitUnknown(bytes: Data) throws { throw UnusualWire() }

    func visitMapField<Key, Value: MapValueType>(
        fieldType: _ProtobufMap<Key, Value>.Type, value: _ProtobufMap<Key, Value>.BaseType, fieldNumber: Int
    ) throws { throw UnusualWire() }

    func visitMapField<Key, Value>(
        fieldType: _ProtobufEnumMap<Key, Value>.Type, value: _ProtobufEnumMap<Key, Value>.BaseType, fieldNumber: Int
    ) throws where Value.RawValue == Int { throw UnusualWire() }

    func visitMapField<Key, Value>(
        fieldType: _ProtobufMessageMap<Key, Value>.Type, value: _ProtobufMessageMap<Key, Value>.BaseType,
        fieldNumber: Int
    ) throws { throw UnusualWire() }
}
