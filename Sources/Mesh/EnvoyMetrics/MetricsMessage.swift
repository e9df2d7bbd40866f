import Units

/// Envoy's report of its metrics (`StreamMetricsMessage`), reduced to what the agent counts.
///
/// An Envoy with 40 upstreams reports 2,000 metrics every 5 s, and the agent needs a tenth of them. So this reads the wire
/// format in place, and skips each other metric as soon as it has seen its name.
public struct MetricsMessage: Sendable {
    /// Nil if the message does not say whose metrics these are. Only the first one of a stream must.
    public private(set) var proxy: String?
    /// By the names of clusters. It lacks those whose numbers are all 0.
    public private(set) var clusters: [String: ClusterCounts] = [:]
    /// The new connections without mutual TLS. Nil unless some such connection is in use.
    public private(set) var plainConnections: UInt64?
    public private(set) var received: [ReceivedCalls] = []
    /// True if Envoy runs a Wasm filter, and so counts `received`.
    public private(set) var runsWasm: Bool = false
    /// In seconds.
    public private(set) var uptime: UInt64 = 0

    /// The addresses by the names of a terminating gateway's clusters.
    public private(set) var addresses: [String: Addresses] = [:]

    /// True if Envoy could not open a listener since the last report.
    public private(set) var hasFailedListener: Bool = false

    /// The name of the filter chain for callers without a certificate.
    public static let plainChain: String = "permissive_public_listener"

    public struct Addresses: Sendable, Equatable {
        /// Envoy sets it only when addresses come or go. Until then, a changed cluster has the count of the old one.
        public var count: Int = 0
        /// True if they have changed since the last report.
        public var haveChanged: Bool = false
    }

    private typealias Bytes = UnsafeRawBufferPointer

    private static let prefix: StaticString = "cluster."
    /// Begins the metrics of a terminating gateway's clusters.
    private static let outsidePrefix: StaticString = "cluster.outside~"
    private static let plainPrefix: StaticString = "tcp.permissive_public_listener."

    /// True if it tells of no call, address or failure.
    public var isQuiet: Bool {
        self.clusters.isEmpty && self.received.isEmpty && self.plainConnections == nil && self.addresses.isEmpty
            && !self.hasFailedListener
    }

    /// Nil for bytes that are no such message.
    public init?(_ bytes: [UInt8]) {
        guard let message = bytes.withUnsafeBytes({ Self(reading: $0) }) else { return nil }
        self = message
    }

    private init?(reading bytes: Bytes) {
        var fields = WireFields(bytes)
        while let field = fields.next() {
            switch field {
            case (1, .bytes(let identifier)):
                // Identifier.node.id
                guard let node = WireFields.bytes(1, in: identifier), let id = WireFields.bytes(1, in: node) else {
                    return nil
                }
                self.proxy = String(decoding: id, as: UTF8.self)
            case (2, .bytes(let family)): self.add(family)
            default: break
            }
        }
        if fields.isBroken { return nil }
    }

    private static func has(_ text: StaticString, at place: Int, in name: Bytes) -> Bool {
        guard place >= 0, place + text.utf8CodeUnitCount <= name.count else { return false }
        return text.withUTF8Buffer { wanted in wanted.indices.allSatisfy { wanted[$0] == name[place + $0] } }
    }

    private static func has(suffix: StaticString, _ name: Bytes) -> Bool {
        Self.has(suffix, at: name.count - suffix.utf8CodeUnitCount, in: name)
    }

    private static func cluster(in name: Bytes, before suffix: StaticString) -> String {
        String(
            decoding: name.dropFirst(Self.prefix.utf8CodeUnitCount).dropLast(suffix.utf8CodeUnitCount), as: UTF8.self)
    }

    private mutating func add(_ family: Bytes) {
        guard let name = WireFields.bytes(1, in: family) else { return }
        if Self.has(Self.plainPrefix, at: 0, in: name) { return self.readPlain(family, name) }
        if Self.has("listener_manager.listener_create_failure", at: 0, in: name) {
            self.hasFailedListener = (Self.value(of: family, .counter) ?? 0) > 0
        }
        guard Self.has(Self.prefix, at: 0, in: name) else { return self.readOther(family, name) }
        if Self.has(Self.outsidePrefix, at: 0, in: name) { self.readAddresses(family, name) }
        guard let metric = ClusterCounts.metrics.first(where: { Self.has(suffix: $0.suffix, name) }),
            let value = Self.value(of: family, metric.isGauge ? .gauge : .counter), value > 0
        else { return }
        self.clusters[Self.cluster(in: name, before: metric.suffix), default: ClusterCounts()][metric.kind] &+= value
    }

    private mutating func readOther(_ family: Bytes, _ name: Bytes) {
        if Self.has(ReceivedCalls.prefix, at: 0, in: name) {
            guard let value = Self.value(of: family, .counter) ?? Self.value(of: family, .gauge), value > 0 else {
                return
            }
            let rest: String = .init(decoding: name.dropFirst(ReceivedCalls.prefix.utf8CodeUnitCount), as: UTF8.self)
            if let calls = ReceivedCalls(name: rest, count: value) { self.received.append(calls) }
        } else if Self.has("wasm.", at: 0, in: name) {
            self.runsWasm = true
        } else if Self.has("server.uptime", at: 0, in: name) {
            self.uptime = Self.value(of: family, .gauge) ?? 0
        }
    }

    /// Bytes without a new connection give a count of 0. It says that an older connection is still in use.
    private mutating func readPlain(_ family: Bytes, _ name: Bytes) {
        let isNew: Bool = Self.has(suffix: ".downstream_cx_total", name)
        guard isNew || Self.has(suffix: "x_bytes_total", name), let value = Self.value(of: family, .counter), value > 0
        else { return }
        self.plainConnections = (self.plainConnections ?? 0) &+ (isNew ? value : 0)
    }

    private mutating func readAddresses(_ family: Bytes, _ name: Bytes) {
        func change(_ suffix: StaticString, _ type: MetricType, _ act: (inout Addresses, UInt64) -> Void) {
            guard Self.has(suffix: suffix, name), let value = Self.value(of: family, type) else { return }
            act(&self.addresses[Self.cluster(in: name, before: suffix), default: Addresses()], value)
        }
        change(".membership_total", .gauge) { $0.count = Int($1) }
        change(".membership_change", .counter) { $0.haveChanged = $1 > 0 }
        // A cluster that never had an address reports neither of those.
        change(".update_attempt", .counter) { _, _ in }
    }

    /// The raw values are those of Prometheus's `MetricType`.
    private enum MetricType: UInt64 {
        case counter, gauge

        /// The number of the value's field in a `Metric`.
        var field: UInt64 { self == .counter ? 3 : 2 }
    }

    /// The sum of a family's metrics. Nil if it has another type, or if the sum is no count.
    private static func value(of family: Bytes, _ wanted: MetricType) -> UInt64? {
        var value: Double = 0
        var fields = WireFields(family)
        while let field = fields.next() {
            switch field {
            case (3, .number(let type)): if type != wanted.rawValue { return nil }
            case (4, .bytes(let metric)):
                if let one = WireFields.bytes(wanted.field, in: metric) { value += WireFields.double(1, in: one) }
            default: break
            }
        }
        return value >= 0 && value < 1e15 ? UInt64(value) : nil
    }
}

/// The fields of a message in Protocol Buffers' wire format. `read` and `number` are the only readers, and check the bounds.
private struct WireFields {
    enum Value {
        case number(UInt64)
        case eight(UInt64)
        case bytes(UnsafeRawBufferPointer)
        case four
    }

    private let bytes: UnsafeRawBufferPointer
    private var place = 0
    /// True after the end of bytes that are no message.
    private(set) var isBroken = false

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    static func bytes(_ number: UInt64, in message: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        var fields = WireFields(message)
        while let field = fields.next() {
            if field.0 == number, case .bytes(let bytes) = field.1 { return bytes }
        }
        return nil
    }

    static func double(_ number: UInt64, in message: UnsafeRawBufferPointer) -> Double {
        var fields = WireFields(message)
        while let field = fields.next() {
            if field.0 == number, case .eight(let bits) = field.1 { return Double(bitPattern: bits) }
        }
        return 0
    }

    mutating func next() -> (UInt64, Value)? {
        if self.place == self.bytes.count { return nil }
        guard let tag = self.number(), let value = self.value(tag & 7) else {
            self.isBroken = true
            self.place = self.bytes.count
            return nil
        }
        return (tag >> 3, value)
    }

    private mutating func value(_ type: UInt64) -> Value? {
        switch type {
        case 0: return self.number().map { .number($0) }
        case 1:
            return self.read(8).map { .eight($0.reversed().reduce(0) { $0 << 8 | UInt64($1) }) }
        case 2: return self.number().flatMap { self.read($0) }.map { .bytes($0) }
        case 5: return self.read(4).map { _ in .four }
        default: return nil
        }
    }

    private mutating func read(_ count: UInt64) -> UnsafeRawBufferPointer? {
        guard count <= UInt64(self.bytes.count - self.place) else { return nil }
        defer { self.place += Int(count) }
        return UnsafeRawBufferPointer(rebasing: self.bytes[self.place..<self.place + Int(count)])
    }

    private mutating func number() -> UInt64? {
        var number: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 64, by: 7) {
            guard self.place < self.bytes.count else { return nil }
            let byte = self.bytes[self.place]
            self.place += 1
            number |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return number }
        }
        return nil
    }
}
