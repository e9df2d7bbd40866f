import Cryptography
import JSON
import Units

/// Numbers the lines of the audit file and chains them: each line names the hash of the one before. A line that is
/// changed, removed, added or moved breaks the chain.
///
/// A line ends with `,"previous":"…","hash":"…"}`. The hash is SHA-256 of everything before `,"hash"`.
public struct AuditChain: Sendable, Equatable {
    /// The number of the last line. 0 before the first.
    public private(set) var number: UInt64
    /// The hash of the last line, in hexadecimal digits.
    public private(set) var hash: String

    public static let beginning = String(repeating: "0", count: 64)
    /// No line is longer, including its newline. So room for a line can be reserved before it is known.
    public static let lineMax = 2_048

    public init(number: UInt64 = 0, hash: String = AuditChain.beginning) {
        self.number = number
        self.hash = hash
    }

    /// Returns the next line with its newline.
    /// - Parameter time: nanoseconds since 1970.
    public mutating func line(_ record: AuditRecord, at time: UInt64, node: String) -> [UInt8] {
        self.number += 1
        var line = AuditLineWriter(number: self.number)
        line.text("time", RFC3339.format(time, digits: 6), limit: 32)
        line.text("node", node, limit: 128)
        record.write(to: &line)
        line.text("previous", self.hash, limit: 64)
        self.hash = Self.hash(of: line.bytes)
        line.text("hash", self.hash, limit: 64)
        return line.bytes + Array("}\n".utf8)
    }

    public static func hash(of bytes: some Sequence<UInt8>) -> String {
        let digits = Array("0123456789abcdef".utf8)
        var text: [UInt8] = []
        text.reserveCapacity(64)
        for byte in SHA256.hash(bytes).bytes {
            text.append(digits[Int(byte >> 4)])
            text.append(digits[Int(byte & 15)])
        }
        return String(decoding: text, as: UTF8.self)
    }
}

extension AuditRecord {
    fileprivate func write(to line: inout AuditLineWriter) {
        switch self {
        case .request(let event, let count, let since):
            line.text("event", "request", limit: 16)
            line.text("interface", event.interface.rawValue, limit: 8)
            line.text("outcome", event.outcome.rawValue, limit: 8)
            line.text("action", event.action, limit: 160)
            line.text("resource", event.resource, limit: 640)
            line.text("accessor", event.accessor, limit: 64)
            line.text("method", event.method, limit: 160)
            line.text("address", event.address, limit: 64)
            line.text("agent", event.agent, limit: 128)
            if event.status != 0 { line.number("status", UInt64(clamping: event.status)) }
            if event.index != 0 { line.number("index", event.index) }
            if let since {
                line.number("count", UInt64(clamping: count))
                line.text("since", RFC3339.format(since, digits: 6), limit: 32)
            }
        case .opened(let torn):
            line.text("event", "opened", limit: 16)
            if torn > 0 { line.number("torn", UInt64(torn)) }
        case .closed: line.text("event", "closed", limit: 16)
        case .missing(let count, let since, let reason):
            line.text("event", "missing", limit: 16)
            line.number("count", UInt64(clamping: count))
            line.text("since", RFC3339.format(since, digits: 6), limit: 32)
            line.text("reason", reason, limit: 160)
        }
    }
}

/// Writes the fields of one JSON object. Empty texts are left out, and long ones end with `…`.
private struct AuditLineWriter {
    private(set) var bytes: [UInt8]
    private static let mark = Array("…".utf8)

    init(number: UInt64) {
        self.bytes = Array("{\"number\":\(number)".utf8)
        self.bytes.reserveCapacity(640)
    }

    mutating func number(_ name: StaticString, _ value: UInt64) {
        self.name(name)
        self.bytes += Array(String(value).utf8)
    }

    /// - Parameter limit: the largest number of bytes between the quotes.
    mutating func text(_ name: StaticString, _ value: String, limit: Int) {
        if value.isEmpty { return }
        self.name(name)
        self.bytes.append(UInt8(ascii: "\""))
        if value.utf8.count <= limit, case let escaped = Self.escaped(value), escaped.count <= limit {
            self.bytes += escaped
        } else {
            let end = self.bytes.count + limit - Self.mark.count
            for scalar in value.unicodeScalars {
                let escaped = Self.escaped(String(scalar))
                if self.bytes.count + escaped.count > end { break }
                self.bytes += escaped
            }
            self.bytes += Self.mark
        }
        self.bytes.append(UInt8(ascii: "\""))
    }

    private mutating func name(_ name: StaticString) { self.bytes += Array(",\"\(name)\":".utf8) }

    private static func escaped(_ text: String) -> String.UTF8View { JSONEscaping.terminal.escaped(text).utf8 }
}
