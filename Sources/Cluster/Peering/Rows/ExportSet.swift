import Cryptography
import JSON
import Units

/// The services that one cluster exports to another, as they travel and as they are saved.
///
/// A difference is lines of JSON. The first has the digests `From` and `To`; without `From` it starts from nothing. Each other line
/// is an `ExportedService`, and one without rows removes it. Only content has a digest, so no index tells of other activity.
public struct ExportSet: Sendable {
    struct Line: Sendable {
        let bytes: [UInt8]
        let rows: Int
        let hash: UInt128

        /// Nil for a service without rows.
        init?(_ bytes: [UInt8], rows: Int) {
            if rows == 0 { return nil }
            (self.bytes, self.rows) = (bytes, rows)
            self.hash = SHA256.hash(bytes).bytes.prefix(16).reduce(0) { $0 << 8 | UInt128($1) }
        }
    }

    /// The room that some services take.
    struct Size: Sendable {
        private var services: Int = 0
        private var rows: Int = 0
        private var bytes: Int = 0

        var fits: Bool {
            self.services <= ExportSet.servicesMax && self.rows <= 50_000 && self.bytes <= ExportSet.bytesMax
        }

        func adding(_ line: Line?, times sign: Int = 1) -> Size {
            guard let line else { return self }
            var sum: Size = self
            sum.services += sign
            sum.rows += sign * line.rows
            sum.bytes += sign * (line.bytes.count + 1)
            return sum
        }
    }

    static let servicesMax: Int = 10_000
    static let bytesMax: Int = 12 << 20
    static let limits: String = "10,000 services, 50,000 instances or 12 MiB"
    private static let lineEnd = UInt8(ascii: "\n")

    private(set) var lines: [ByteKey: Line] = [:]
    private var size = Size()
    private var sum: UInt128 = 0
    /// The last changes: the digest before each, and its services with whether they were there.
    private var steps: [(from: String, names: [ByteKey: Bool])] = []
    private var stepNames: Int = 0

    public init() {}

    public var digest: String { String(self.sum, radix: 16) }

    public var names: [String] { self.lines.keys.sorted().map(\.text).filter { !$0.isEmpty } }

    /// - Parameter lines: nil removes a service.
    mutating func change(_ lines: [ByteKey: Line?]) {
        var step: (from: String, names: [ByteKey: Bool]) = (self.digest, [:])
        for (name, line) in lines where line?.hash != self.lines[name]?.hash {
            let old: Line? = exchange(&self.lines[name], with: line)
            step.names[name] = old != nil
            self.size = self.size.adding(line).adding(old, times: -1)
            self.sum &+= line?.hash ?? 0
            self.sum &-= old?.hash ?? 0
        }
        if step.names.isEmpty { return }
        self.steps.append(step)
        // The steps must outlast a transfer of all services on a slow line.
        self.stepNames += step.names.count
        while self.steps.count > 1024 || self.stepNames > 5 * Self.servicesMax {
            self.stepNames -= self.steps.removeFirst().names.count
        }
    }

    /// It has all services if the digest is unknown.
    public func difference(from digest: String) -> [UInt8] {
        let start: Int? = digest == self.digest ? self.steps.count : self.steps.lastIndex { $0.from == digest }
        var names: [ByteKey: Bool] = start == nil ? self.lines.mapValues { _ in false } : [:]
        for step in self.steps[(start ?? self.steps.count)...] { names.merge(step.names) { first, _ in first } }
        var bytes: [UInt8] = JSONValue.sparse(["From": .string(start == nil ? "" : digest), "To": .string(self.digest)])
            .encoded()
        for (name, wasThere) in names.sorted(by: { $0.key < $1.key }) {
            // A service that has come and gone is not named.
            guard let line = self.lines[name]?.bytes ?? (wasThere ? ExportedService(name: name.text).line : nil) else {
                continue
            }
            bytes.append(Self.lineEnd)
            bytes += line
        }
        return start != nil && (bytes.count > Self.bytesMax || names.count > Self.servicesMax)
            ? self.difference(from: "") : bytes
    }

    /// The set is unchanged unless this returns a list.
    /// - Returns: the services that have changed. Nil if the difference starts from another digest.
    public mutating func apply(_ difference: [UInt8]) throws(JSONError) -> [ExportedService]? {
        let parts: [ArraySlice<UInt8>] = difference.split(
            separator: Self.lineEnd, maxSplits: Self.servicesMax + 1, omittingEmptySubsequences: false)
        let tooLarge = JSONError("there are more than \(Self.limits)")
        guard parts.count <= Self.servicesMax + 1 else { throw tooLarge }
        let head: JSONFields = try ExportedService.fields(Array(parts[0]))
        let from: String = try head.string("From")
        guard from.isEmpty || from == self.digest else { return nil }
        var lines: [ByteKey: Line?] = [:]
        var changed: [ExportedService] = []
        var read = Size()
        for bytes in parts.dropFirst().lazy.map({ Array($0) }) {
            let service = try ExportedService(line: bytes)
            let (name, line): (ByteKey, Line?) = (ByteKey(service.name), Line(bytes, rows: service.rowCount))
            read = read.adding(line)
            guard read.fits else { throw tooLarge }
            guard lines.updateValue(line, forKey: name) == nil else { throw JSONError("a service occurs twice") }
            if line?.hash != self.lines[name]?.hash { changed.append(service) }
        }
        for name in from.isEmpty ? Array(self.lines.keys) : [] where !lines.keys.contains(name) {
            lines.updateValue(nil, forKey: name)
            changed.append(ExportedService(name: name.text))
        }
        var next: ExportSet = self
        next.change(lines)
        guard next.size.fits else { throw tooLarge }
        guard try head.string("To") == next.digest else { throw JSONError("the services don't match their digest") }
        self = next
        return changed
    }
}

extension ByteKey {
    fileprivate var text: String { String(decoding: self.bytes, as: UTF8.self) }
}
