import MeshPolicy
import Units

/// The values that a key may have. A rule for a single key can be written in place:
/// `.init { $0.isMultiple(of: 2) ? nil : "must be even" }`.
struct ConfigurationRule<Value: Sendable>: Sendable {
    /// Says what is wrong with the value, without naming the key. Nil for a valid value.
    let complaint: @Sendable (Value) -> String?
}

extension ConfigurationRule where Value: Comparable {
    static func atLeast(_ least: Value) -> Self { Self { $0 < least ? "must be at least \(least)" : nil } }

    static func range(_ range: ClosedRange<Value>) -> Self {
        Self { range.contains($0) ? nil : "must be from \(range.lowerBound) to \(range.upperBound), not \($0)" }
    }
}

extension ConfigurationRule<Int> {
    static let notNegative = Self { $0 < 0 ? "must not be negative" : nil }

    /// The rule for a number of bytes.
    static func upTo(mebibytes most: Int) -> Self {
        Self { (1...ByteCount.mebibytes(most).rawValue).contains($0) ? nil : "must be from 1 byte to \(most) MiB" }
    }
}

extension ConfigurationRule<Nanoseconds> {
    static let positive = Self { $0 == .zero ? "must be positive" : nil }
}

extension ConfigurationRule<String> {
    static let label = Self { $0.isLabel ? nil : "must be at most 63 letters, digits, - and _, not \($0)" }

    static let domain = Self { text in
        let labels = text.split(separator: ".", omittingEmptySubsequences: false)
        return labels.allSatisfy(\.isLabel) ? nil : "must be a domain name, not \(text)"
    }

    static let domainOrEmpty = Self { $0.isEmpty ? nil : Self.domain.complaint($0) }

    static let nodeName = Self { name in
        (1...128).contains(name.utf8.count) && name.split(separator: ".").allSatisfy(\.isLabelText)
            ? nil : "must be 1 to 128 letters, digits, ., - and _, not \"\(name)\""
    }
}

extension ConfigurationRule<[String]> {
    static let addressRanges = Self { ranges in
        ranges.first { AddressRange($0) == nil }.map { "must be ranges such as 10.0.0.0/8, not \($0)" }
    }
}

extension ConfigurationRule<[String: String]> {
    static let nodeMeta = Self { meta in
        if meta.count > 64 { return "has more than 64 pairs" }
        for (key, value) in meta.sorted(by: { $0.key < $1.key }) {
            if key.isEmpty || key.utf8.count > 128 || !key.isLabelText {
                return "key \"\(key)\" must be 1 to 128 letters, digits, - and _"
            }
            if key.hasPrefix("consul-") { return "key \"\(key)\": consul- is reserved" }
            if value.utf8.count > 512 { return "value of \(key) is longer than 512 bytes" }
        }
        return nil
    }
}

extension ConfigurationRule<[(name: String, value: String)]> {
    /// RFC 9110 §5.1. Users may not set the headers that determine where a response ends.
    static let headers = Self { headers in
        for (name, value) in headers {
            let isName = name.utf8.allSatisfy { byte in
                (0x21...0x7E).contains(byte) && !"\"(),/:;<=>?@[\\]{}".utf8.contains(byte)
            }
            if name.isEmpty || !isName { return "\"\(name)\" is not a valid header name" }
            if value.utf8.contains(where: { ($0 < 0x20 && $0 != 0x09) || $0 == 0x7F }) {
                return "the value of \(name) has characters that can't be printed"
            }
            let own = ["connection", "content-length", "date", "transfer-encoding"]
            if own.contains(name.lowercased()) { return "\(name) is set by the agent itself" }
        }
        return nil
    }
}

extension StringProtocol {
    /// True for one part of a domain name.
    var isLabel: Bool { (1...63).contains(self.utf8.count) && self.isLabelText }

    /// True for a text of only letters, digits, `-` and `_`.
    var isLabelText: Bool {
        self.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
                true
            default:
                false
            }
        }
    }
}
