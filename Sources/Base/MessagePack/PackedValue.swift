/// A value of MessagePack. Consul writes texts and bytes in one family, so both are `raw` here.
public enum PackedValue: Sendable, Equatable {
    case null
    case bool(Bool)
    case unsigned(UInt64)
    /// An integer below zero.
    case negative(Int64)
    case float(Double)
    case raw([UInt8])
    case array([PackedValue])
    case map([Entry])

    public struct Entry: Sendable, Equatable {
        public var key: PackedValue
        public var value: PackedValue

        public init(_ key: PackedValue, _ value: PackedValue) { (self.key, self.value) = (key, value) }
    }

    public init(_ text: String) { self = .raw(Array(text.utf8)) }

    public init(_ fields: KeyValuePairs<String, PackedValue>) {
        self = .map(fields.map { Entry(PackedValue($0.key), $0.value) })
    }

    /// `null` for a missing field, and for a value that is no map.
    public subscript(name: String) -> PackedValue {
        guard case .map(let entries) = self else { return .null }
        for entry in entries {
            if case .raw(let key) = entry.key, key.count == name.utf8.count, key.elementsEqual(name.utf8) {
                return entry.value
            }
        }
        return .null
    }

    /// Empty for another type.
    public var bytes: [UInt8] { if case .raw(let bytes) = self { bytes } else { [] } }
    /// Bytes that are no UTF-8 become U+FFFD.
    public var text: String { String(decoding: self.bytes, as: UTF8.self) }
    /// 0 for another type.
    public var number: UInt64 { if case .unsigned(let number) = self { number } else { 0 } }
    /// Empty for another type.
    public var elements: [PackedValue] { if case .array(let elements) = self { elements } else { [] } }
}

extension PackedValue {
    /// The encoding in the form of 2013, which all versions of Consul read: it has no `bin` and no `str 8`.
    public var encoded: [UInt8] {
        var bytes: [UInt8] = []
        self.write(to: &bytes)
        return bytes
    }

    private func write(to bytes: inout [UInt8]) {
        func put(_ marker: UInt8, _ number: UInt64, size: Int) {
            bytes.append(marker)
            for place in (0..<size).reversed() { bytes.append(UInt8(truncatingIfNeeded: number >> UInt64(8 * place))) }
        }
        func head(_ count: Int, short: UInt8, below limit: Int, long: UInt8) {
            if count < limit { return bytes.append(short | UInt8(count)) }
            count <= 0xFFFF ? put(long, UInt64(count), size: 2) : put(long + 1, UInt64(count), size: 4)
        }
        switch self {
        case .null: bytes.append(0xC0)
        case .bool(let flag): bytes.append(flag ? 0xC3 : 0xC2)
        case .unsigned(let number) where number < 0x80: bytes.append(UInt8(number))
        case .unsigned(let number): number <= UInt32.max ? put(0xCE, number, size: 4) : put(0xCF, number, size: 8)
        case .negative(let number): put(0xD3, UInt64(bitPattern: number), size: 8)
        case .float(let number): put(0xCB, number.bitPattern, size: 8)
        case .raw(let raw):
            head(raw.count, short: 0xA0, below: 32, long: 0xDA)
            bytes += raw
        case .array(let elements):
            head(elements.count, short: 0x90, below: 16, long: 0xDC)
            for element in elements { element.write(to: &bytes) }
        case .map(let entries):
            head(entries.count, short: 0x80, below: 16, long: 0xDE)
            for entry in entries {
                entry.key.write(to: &bytes)
                entry.value.write(to: &bytes)
            }
        }
    }
}
