import FoundationEssentials

// The form in which tables are sent and stored. A row has about 20 bytes, and 130 as JSON.
//
// All numbers are varints, as in Protocol Buffers: the format, 1; the earliest time; the number of names; each name's length and
// bytes. Rows follow up to the end: the places of five names, `first` after the earliest time, `last` after `first`, a mask with a
// bit for each counter above 0, and these counters.
extension CallTable {
    /// The size of a document.
    public static let pageBytesMax: Int = 512 * 1024
    private static let format: UInt64 = 1

    /// Nil for bytes that are no table.
    public init?(bytes: [UInt8]) {
        self.init()
        guard self.add(bytes: bytes) else { return nil }
    }

    public var bytes: [UInt8] {
        var bytes: [UInt8] = []
        func put(_ number: UInt64) {
            var rest: UInt64 = number
            while rest >= 0x80 {
                bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
                rest >>= 7
            }
            bytes.append(UInt8(rest))
        }
        let earliest: UInt64 = self.rows.values.lazy.map(\.first).min() ?? 0
        [Self.format, earliest, UInt64(self.names.count)].forEach(put)
        for name in self.names {
            put(UInt64(name.utf8.count))
            bytes += name.utf8
        }
        for (key, row) in self.rows {
            for part in 0..<5 { put(UInt64(key[part])) }
            put(row.first - earliest)
            put(row.last - row.first)
            put((0..<16).reduce(0) { row.counts.values[$1] == 0 ? $0 : $0 | 1 << $1 })
            for counter in 0..<16 where row.counts.values[counter] != 0 { put(row.counts.values[counter]) }
        }
        return bytes
    }

    /// `bytes` within `pageBytesMax`, at the price of a gap.
    public var page: [UInt8] {
        var table: CallTable = self
        table.bound()
        while true {
            let bytes: [UInt8] = table.bytes
            if bytes.count <= Self.pageBytesMax { return bytes }
            table.bound(to: table.count - 1)
        }
    }

    /// - Parameter service: skips the rows in which it has no part, except for gaps.
    /// - Returns: false for bytes that are no table. Some of their rows may have been added.
    public mutating func add(bytes: [UInt8], about service: String? = nil) -> Bool {
        var reader: VarintReader = .init(rest: bytes[...])
        guard reader.next() == Self.format, let earliest = reader.next(), let count = reader.next() else {
            return false
        }
        var places: [UInt32] = []
        while UInt64(places.count) < count {
            guard let name = reader.text(atMost: Self.longestName) else { return false }
            places.append(self.place(of: name))
        }
        let wanted: UInt32? = service.map { self.place(of: $0) }
        while !reader.rest.isEmpty {
            var key: Key = .zero
            for part in 0..<5 {
                guard let place = reader.next(), place < count else { return false }
                key[part] = places[Int(place)]
            }
            guard let row = reader.row(after: earliest) else { return false }
            if wanted == nil || key[0] == 0 || key[0] == wanted || key[1] == wanted { self.add(row, at: key) }
        }
        return true
    }
}

extension CallTable: Codable {
    public init(from decoder: any Decoder) throws {
        guard let table = CallTable(bytes: Array(try decoder.singleValueContainer().decode(Data.self))) else {
            throw DecodingError.dataCorrupted(.init(codingPath: decoder.codingPath, debugDescription: "not a table"))
        }
        self = table
    }

    public func encode(to encoder: any Encoder) throws {
        var container: any SingleValueEncodingContainer = encoder.singleValueContainer()
        try container.encode(Data(self.bytes))
    }
}

private struct VarintReader {
    var rest: ArraySlice<UInt8>

    mutating func next() -> UInt64? {
        var (number, shift): (UInt64, UInt64) = (0, 0)
        while shift < 64, let byte = self.rest.popFirst() {
            number |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return number }
            shift += 7
        }
        return nil
    }

    mutating func text(atMost most: Int) -> String? {
        guard let length = self.next(), length <= min(most, self.rest.count) else { return nil }
        defer { self.rest.removeFirst(Int(length)) }
        return String(decoding: self.rest.prefix(Int(length)), as: UTF8.self)
    }

    mutating func row(after earliest: UInt64) -> CallTable.Row? {
        // Sums of such times can't overflow.
        guard let start = self.next(), let length = self.next(), max(earliest, start, length) < 1 << 40,
            let mask = self.next(), mask < 1 << 16
        else { return nil }
        var row: CallTable.Row = .init(at: earliest + start)
        row.last += length
        for counter in 0..<16 where mask & 1 << counter != 0 {
            guard let value = self.next() else { return nil }
            row.counts.values[counter] = value
        }
        return row
    }
}
