import Units

/// The file `local.ttl` of an agent. It says how far reports have moved the expiries that `local.db` has for TTL checks.
///
/// Nothing here is synced, so a record outlives the process but may be lost in a power cut. `local.db` can't hold such
/// writes: a gap in its write-ahead log counts as damage. Here, each record stands alone, and a damaged one is ignored.
///
/// A record has 32 bytes, so none spans two sectors. It holds the stored and the new expiry (8 bytes each), the CRC-32C of the
/// check's id, the CRC-32C of these 20 bytes, and zeros. Numbers are little-endian.
///
/// Not thread-safe: use it from one thread.
public final class RenewalFile {
    /// In nanoseconds since 1970.
    public typealias Record = (from: UInt64, until: UInt64)

    public let path: String
    private let fileSystem: any FileSystem
    private var slots: [ByteKey: Int] = [:]
    private var freeSlots: [Int] = []

    private static var recordBytes: Int { 32 }
    /// A file beyond 32 MiB was not written here.
    private static var slotsMax: Int { 1 << 20 }

    public init(directory: String, fileSystem: any FileSystem = PosixFileSystem()) {
        (self.path, self.fileSystem) = ("\(directory)/local.ttl", fileSystem)
    }

    /// Reads the records of these checks. The slots of all others become free. Call this before the first `write`.
    public func load(_ ids: [String]) throws(StorageError) -> [ByteKey: Record] {
        let count: Int = .init(
            min((try self.fileSystem.size(self.path) ?? 0) / UInt64(Self.recordBytes), UInt64(Self.slotsMax)))
        let bytes: [UInt8] =
            count == 0 ? [] : try self.fileSystem.read(self.path, at: 0, count: count * Self.recordBytes)
        let all: Range<Int> = 0..<bytes.count / Self.recordBytes
        var found: [UInt32: (slot: Int, record: Record)] = [:]
        for slot in all {
            let part: [UInt8] = Array(bytes[slot * Self.recordBytes..<(slot + 1) * Self.recordBytes])
            let record: Record = (Self.number(part[0..<8]), Self.number(part[8..<16]))
            let sum: UInt32 = .init(Self.number(part[16..<20]))
            // After a power cut, a check that was removed and registered again may have two records.
            if part == Self.encode(record, sum), record.until > found[sum]?.record.until ?? 0 {
                found[sum] = (slot, record)
            }
        }
        var records: [ByteKey: Record] = [:]
        self.slots = [:]
        for id in ids {
            guard let (slot, record) = found.removeValue(forKey: Self.sum(of: id)) else { continue }
            self.slots[ByteKey(id)] = slot
            records[ByteKey(id)] = record
        }
        self.freeSlots = Set(all).subtracting(self.slots.values).sorted(by: >)
        for slot in self.freeSlots where bytes[slot * Self.recordBytes..<(slot + 1) * Self.recordBytes].max() != 0 {
            try self.clear(slot)
        }
        return records
    }

    /// Replaces the record of this check.
    public func write(_ record: Record, for id: String) throws(StorageError) {
        let slot: Int = self.slots[ByteKey(id)] ?? self.freeSlots.popLast() ?? self.slots.count
        self.slots[ByteKey(id)] = slot
        try self.fileSystem.write(self.path, at: UInt64(slot * Self.recordBytes), Self.encode(record, Self.sum(of: id)))
    }

    /// Leaves the slot of a removed check to the next one.
    public func release(_ id: String) throws(StorageError) {
        guard let slot = self.slots.removeValue(forKey: ByteKey(id)) else { return }
        self.freeSlots.append(slot)
        try self.clear(slot)
    }

    /// An old record with a later expiry would hide that of a new check with the same id.
    private func clear(_ slot: Int) throws(StorageError) {
        try self.fileSystem.write(
            self.path, at: UInt64(slot * Self.recordBytes), [UInt8](repeating: 0, count: Self.recordBytes))
    }

    private static func sum(of id: String) -> UInt32 { CRC32C.checksum(Array(id.utf8)) }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func encode(_ record: Record, _ sum: UInt32) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Self.recordBytes)
        func append(_ number: some FixedWidthInteger) {
            withUnsafeBytes(of: number.littleEndian) { bytes.append(contentsOf: $0) }
        }
        append(record.from)
        append(record.until)
        append(sum)
        append(CRC32C.checksum(bytes))
        append(UInt64(0))
        return bytes
    }
}
