import MessagePack

/// Reads Consul's `state.bin` from pieces of any size: a map with `LastIndex`, then pairs of a type and a value. It holds
/// only the record that is not complete yet.
public struct RecordReader: Sendable {
    /// The greatest index of all records. Nil before the first value is read.
    public private(set) var lastIndex: UInt64?
    private var buffer: [UInt8] = []
    /// The bytes of the state before the buffer.
    private var passed: Int = 0
    /// A large record is tried again when the buffer has doubled. So the work grows no faster than the record.
    private var wanted: Int = 0

    /// Consul's largest values have 512 KiB, unless a setting allows more.
    public static let largestRecord: Int = 32 << 20

    public init() {}

    /// True if a state with this first byte is Consul's. Serai's own begins with the text `SQLite`.
    public static func recognizes(_ first: UInt8) -> Bool { (0x81...0x8F).contains(first) }

    /// - Returns: the records that are complete now.
    public mutating func feed(_ bytes: some Sequence<UInt8>) throws(DamagedState) -> [ConsulRecord] {
        self.buffer += bytes
        return self.buffer.count < self.wanted ? [] : try self.read()
    }

    /// Call it after the last piece.
    public mutating func finish() throws(DamagedState) -> [ConsulRecord] {
        let records: [ConsulRecord] = try self.read()
        guard self.buffer.isEmpty, self.lastIndex != nil else {
            throw DamagedState("it ends within the record at byte \(self.passed) of its state")
        }
        return records
    }

    private mutating func read() throws(DamagedState) -> [ConsulRecord] {
        var records: [ConsulRecord] = []
        var offset: Int = 0
        while offset < self.buffer.count {
            var reader: PackedReader = .init(self.buffer, at: offset)
            do throws(PackedReader.Failure) {
                let first: PackedValue = try reader.next()
                if self.lastIndex == nil {
                    guard case .unsigned(let index) = first["LastIndex"] else { throw .malformed("it has no index") }
                    self.lastIndex = index
                } else {
                    guard case .unsigned(let type) = first, type < 128 else { throw .malformed("it has no type") }
                    records.append(ConsulRecord(type: UInt8(type), value: try reader.next()))
                }
            } catch {
                guard case .malformed(let why) = error else { break }
                throw DamagedState("the record at byte \(self.passed + offset) of its state is damaged: \(why)")
            }
            offset = reader.offset
        }
        self.buffer.removeFirst(offset)
        self.passed += offset
        guard self.buffer.count <= Self.largestRecord else {
            throw DamagedState("the record at byte \(self.passed) has more than \(Self.largestRecord) bytes")
        }
        self.wanted = min(2 * self.buffer.count, Self.largestRecord + 1)
        return records
    }
}
