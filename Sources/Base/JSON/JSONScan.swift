/// Picks single values out of stored JSON, without building a tree and without checking the rest. Any bytes are allowed.
///
/// Servers build their indexes from these results, so the results must be the same in all versions.
public enum JSONScan {
    /// The raw value of a field in an object that was written without spaces. Nil when the field is missing, or when its
    /// value is an object or an array.
    @inlinable
    public static func scalar(_ field: StaticString, in object: [UInt8]) -> ArraySlice<UInt8>? {
        var depth = 0
        var place = 0
        while place < object.count {
            switch object[place] {
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
            case UInt8(ascii: "\""):
                let end = self.endOfString(in: object, from: place)
                let isField =
                    depth == 1 && end < object.count && object[end] == UInt8(ascii: ":")
                    && object[place + 1..<end - 1].elementsEqual(
                        UnsafeBufferPointer(start: field.utf8Start, count: field.utf8CodeUnitCount))
                if isField { return self.scalar(in: object, from: end + 1) }
                place = end
                continue
            default: break
            }
            place += 1
        }
        return nil
    }

    /// The content of a string that is given with its quotation marks. Nil for an empty string, and for other values.
    public static func text(_ value: ArraySlice<UInt8>) -> String? {
        guard value.count > 2, value.first == UInt8(ascii: "\"") else { return nil }
        if !value.contains(UInt8(ascii: "\\")) { return String(decoding: value.dropFirst().dropLast(), as: UTF8.self) }
        return (try? JSONValue.parse(Array(value)))?.text
    }

    /// The position after the closing quotation mark of the string that begins at `start`.
    @inlinable
    public static func endOfString(in bytes: [UInt8], from start: Int) -> Int {
        var place = start + 1
        while place < bytes.count, bytes[place] != UInt8(ascii: "\"") {
            place += bytes[place] == UInt8(ascii: "\\") ? 2 : 1
        }
        return min(place + 1, bytes.count)
    }

    @usableFromInline
    static func scalar(in bytes: [UInt8], from start: Int) -> ArraySlice<UInt8>? {
        guard start < bytes.count, bytes[start] != UInt8(ascii: "{"), bytes[start] != UInt8(ascii: "[") else {
            return nil
        }
        if bytes[start] == UInt8(ascii: "\"") { return bytes[start..<self.endOfString(in: bytes, from: start)] }
        return bytes[start...].prefix { $0 != UInt8(ascii: ",") && $0 != UInt8(ascii: "}") }
    }
}
