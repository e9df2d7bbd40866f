import HCL
import JSON
import Units

/// Sets or removes one field of Envoy's resources. It works on their encoded form, so it needs no generated messages.
public struct PropertyPatch: Sendable, Equatable {
    public enum Resource: String, Sendable, CaseIterable { case cluster, listener, route }

    public let resource: Resource
    public let isInbound: Bool
    /// The upstreams whose resources it changes, in lower case. Empty for all.
    public let services: [String]
    /// The numbers of the fields, from the outside in.
    private var numbers: [UInt64] = []
    /// The last of these fields, encoded. Empty removes it.
    private var field: [UInt8] = []

    init(_ fields: EntryFields, at path: String) throws(ConfigEntryError) {
        let filter: EntryFields = fields.object("ResourceFilter")
        self.resource = Resource(rawValue: filter.text("ResourceType")) ?? .cluster
        self.isInbound = filter.text("TrafficDirection") == "inbound"
        self.services = filter.list("Services").map { $0.text("Name").asciiLowercased }
        if self.isInbound, !self.services.isEmpty {
            throw .invalid("\(path)ResourceFilter.Services: needs the TrafficDirection outbound")
        }
        var property: Property = .init(self.resource.rawValue, 0, .message(self.resource.properties))
        for name in fields.text("Path").dropFirst().split(separator: "/", omittingEmptySubsequences: false) {
            property = try property.inner(String(name), at: path + "Path")
            self.numbers.append(property.number)
        }
        guard fields.has("Value") == (fields.text("Op") == "add") else {
            throw .invalid("\(path)Value: is required for the Op add, and only for it")
        }
        if let value = fields.value["Value"] { self.field = try property.encoded(JSONValue(value), at: path + "Value") }
    }

    /// - Parameter message: one that Serai has encoded.
    public func applied(to message: [UInt8]) -> [UInt8] {
        // Envoy ignores a cluster's `common_http_protocol_options` (29) beside `typed_extension_protocol_options` (36). Serai's only
        // entry of that map has the same block.
        guard self.resource == .cluster, self.numbers.first == 29, Self.split(message[...], at: 36).inner != nil else {
            return self.applied(to: message[...], self.numbers[...])
        }
        var moved: PropertyPatch = self
        moved.numbers.replaceSubrange(0..<1, with: [36, 2, 2, 1])
        if self.numbers.count == 1, let block = Self.split(self.field[...], at: 29).inner {
            moved.field = EnvoyEncoding.bytes(1, Array(block))
        }
        return moved.applied(to: message)
    }

    private func applied(to message: ArraySlice<UInt8>, _ numbers: ArraySlice<UInt64>) -> [UInt8] {
        guard let number = numbers.first else { return Array(message) }
        let (inner, others): (ArraySlice<UInt8>?, [UInt8]) = Self.split(message, at: number)
        if numbers.count == 1 || inner == nil && self.field.isEmpty { return others + self.field }
        return others + EnvoyEncoding.bytes(number, self.applied(to: inner ?? [], numbers.dropFirst()))
    }

    /// The content of one field, and all other fields.
    private static func split(_ message: ArraySlice<UInt8>, at number: UInt64) -> (
        inner: ArraySlice<UInt8>?, others: [UInt8]
    ) {
        var rest: ArraySlice<UInt8> = message
        var others: [UInt8] = []
        var inner: ArraySlice<UInt8>?
        while !rest.isEmpty {
            let start: Int = rest.startIndex
            let tag: UInt64 = rest.takeVarint()
            var length: Int = 0
            switch tag & 7 {
            case 0: _ = rest.takeVarint()
            case 1: length = 8
            case 2: length = Int(clamping: rest.takeVarint())
            default: length = 4
            }
            let content: ArraySlice<UInt8> = rest.prefix(length)
            rest = rest.dropFirst(length)
            if tag >> 3 == number { inner = content } else { others += message[start..<content.endIndex] }
        }
        return (inner, others)
    }
}

extension ArraySlice<UInt8> {
    fileprivate mutating func takeVarint() -> UInt64 {
        guard let byte = self.popFirst() else { return 0 }
        return byte < 0x80 ? UInt64(byte) : UInt64(byte & 0x7f) | self.takeVarint() << 7
    }
}

/// A field that may be overridden.
private struct Property: Sendable {
    indirect enum Shape: Sendable {
        case flag, text, headerNames, duration, share
        case number(ClosedRange<UInt32>)
        case choice([String: UInt64])
        /// One of Protobuf's wrappers, such as `UInt32Value`.
        case wrapped(Shape)
        case message([Property])

        static let count: Shape = .wrapped(.number(0...UInt32.max))
        static let positive: Shape = .wrapped(.number(1...UInt32(Int32.max)))
        static let percent: Shape = .wrapped(.number(0...100))
    }

    let name: String
    let number: UInt64
    let shape: Shape

    init(_ name: String, _ number: UInt64, _ shape: Shape) {
        (self.name, self.number, self.shape) = (name, number, shape)
    }

    func inner(_ name: String, at path: String) throws(ConfigEntryError) -> Property {
        let known: [Property] =
            switch self.shape {
            case .message(let fields): fields
            case .wrapped(let shape): [.init("value", 1, shape)]
            case .duration: [.init("seconds", 1, .number(0...UInt32.max)), .init("nanos", 2, .number(0...999_999_999))]
            case .flag, .text, .headerNames, .share, .number, .choice: []
            }
        if let found = known.first(where: { EntryReader.isSame(name, $0.name) }) { return found }
        let names: String = known.isEmpty ? "" : "; these can: " + known.map(\.name).joined(separator: ", ")
        throw .invalid("\(path): \(quote(name)) of \(self.name) can't be overridden\(names)")
    }

    func encoded(_ value: JSONValue, at path: String) throws(ConfigEntryError) -> [UInt8] {
        let wanted: String
        switch self.shape {
        case .flag:
            if case .bool = value { return EnvoyEncoding.field(self.number, value, .flag) }
            wanted = "true or false"
        case .text:
            if value.text != nil { return EnvoyEncoding.field(self.number, value, .text) }
            wanted = "text"
        case .share:
            if (0...100).contains(value.decimal ?? -1) { return EnvoyEncoding.field(self.number, value, .percent) }
            wanted = "a number from 0 to 100"
        case .number(let range):
            if let number = UInt32(exactly: value.decimal ?? -1), range.contains(number) {
                return EnvoyEncoding.field(self.number, value, .count)
            }
            wanted = "a whole number from \(range.lowerBound) to \(range.upperBound)"
        case .choice(let numbers):
            if let choice = numbers.first(where: { $0.key == value.text || Double($0.value) == value.decimal }) {
                return EnvoyEncoding.field(self.number, .number("\(choice.value)"), .count)
            }
            wanted = "one of " + numbers.keys.sorted().joined(separator: ", ")
        case .headerNames:
            let names: [String] = (value.elements.isEmpty ? [value] : value.elements).map { $0.text ?? ":" }
            if names.allSatisfy({ isHeaderName($0) && !$0.hasPrefix(":") && $0.asciiLowercased != "host" }) {
                return names.flatMap { EnvoyEncoding.bytes(self.number, Array($0.utf8)) }
            }
            wanted = "a list of names of headers, without Host"
        case .wrapped(let shape):
            return EnvoyEncoding.bytes(self.number, try Property(self.name, 1, shape).encoded(value, at: path))
        case .duration:
            if value.text == nil, value.decimal == nil { return try self.message(value, at: path) }
            if let time = GoDuration.parse(value.text ?? "")?.rawValue, time >= 1_000_000 {
                let parts: [String: UInt64] = ["seconds": time / 1_000_000_000, "nanos": time % 1_000_000_000]
                return try self.message(JSONValue(parts.mapValues { JSONValue.number("\($0)") }), at: path)
            }
            wanted = "a duration of at least 1ms, such as \"5s\""
        case .message: return try self.message(value, at: path)
        }
        throw .invalid("\(path): \(self.name) must be \(wanted)")
    }

    private func message(_ value: JSONValue, at path: String) throws(ConfigEntryError) -> [UInt8] {
        // In HCL, a single block becomes a list with one element.
        guard case .object(let fields) = value.elements.count == 1 ? value.elements[0] : value else {
            throw .invalid("\(path): \(self.name) must be an object")
        }
        var content: [UInt8] = []
        for field in fields.sorted(by: { $0.name < $1.name }) {
            content += try self.inner(field.name, at: path).encoded(field.value, at: "\(path).\(field.name)")
        }
        return EnvoyEncoding.bytes(self.number, content)
    }
}

// MARK: - Envoy's API

extension PropertyPatch.Resource {
    /// No field may decide who is admitted, whom a proxy trusts, or where calls go.
    fileprivate var properties: [Property] {
        switch self {
        case .cluster: Self.ofCluster
        case .listener:
            [
                .init("per_connection_buffer_limit_bytes", 5, .count), .init("tcp_backlog_size", 24, .positive),
                .init("stat_prefix", 28, .text), .init("max_connections_to_accept_per_socket_event", 34, .positive),
            ]
        case .route:
            [
                .init("response_headers_to_remove", 5, .headerNames),
                .init("request_headers_to_remove", 8, .headerNames),
                .init("most_specific_header_mutations_wins", 10, .flag),
                .init("max_direct_response_body_size_bytes", 11, .count),
            ]
        }
    }

    private static let ofCluster: [Property] = [
        .init("connect_timeout", 4, .duration), .init("per_connection_buffer_limit_bytes", 5, .count),
        .init(
            "lb_policy", 6, .choice(["ROUND_ROBIN": 0, "LEAST_REQUEST": 1, "RING_HASH": 2, "RANDOM": 3, "MAGLEV": 5])),
        .init("max_requests_per_connection", 9, .count),
        // A list, in which Serai has one element.
        .init("circuit_breakers", 10, .message([.init("thresholds", 1, .message(Self.thresholds))])),
        .init("dns_refresh_rate", 16, .duration), .init("outlier_detection", 19, .message(Self.outliers)),
        .init(
            "common_lb_config", 27,
            .message([.init("healthy_panic_threshold", 1, .message([.init("value", 1, .share)]))])),
        .init("upstream_connection_options", 30, .message([.init("tcp_keepalive", 1, .message(Self.keepalive))])),
        .init("close_connections_on_host_health_failure", 31, .flag), .init("respect_dns_ttl", 39, .flag),
        .init("connection_pool_per_downstream_connection", 51, .flag),
        .init("common_http_protocol_options", 29, .message(Self.httpOptions)),
        .init("least_request_lb_config", 37, .message([.init("slow_start_config", 3, .message(Self.slowStart))])),
        .init("round_robin_lb_config", 56, .message([.init("slow_start_config", 1, .message(Self.slowStart))])),
    ]

    private static let httpOptions: [Property] = [
        .init("idle_timeout", 1, .duration), .init("max_connection_duration", 3, .duration),
    ]

    private static let slowStart: [Property] = [
        .init("slow_start_window", 1, .duration), .init("min_weight_percent", 3, .message([.init("value", 1, .share)])),
    ]

    private static let thresholds: [Property] = [
        .init("max_connections", 2, .count), .init("max_pending_requests", 3, .count), .init("max_requests", 4, .count),
        .init("max_retries", 5, .count),
    ]

    /// With Linux's limits. Envoy accepts more, and then fails to connect.
    private static let keepalive: [Property] = [
        .init("keepalive_probes", 1, .wrapped(.number(1...127))),
        .init("keepalive_time", 2, .wrapped(.number(1...32_767))),
        .init("keepalive_interval", 3, .wrapped(.number(1...32_767))),
    ]

    private static let outliers: [Property] = [
        .init("consecutive_5xx", 1, .count), .init("interval", 2, .duration), .init("base_ejection_time", 3, .duration),
        .init("max_ejection_percent", 4, .percent), .init("enforcing_consecutive_5xx", 5, .percent),
        .init("enforcing_success_rate", 6, .percent), .init("success_rate_minimum_hosts", 7, .count),
        .init("success_rate_request_volume", 8, .count), .init("success_rate_stdev_factor", 9, .count),
        .init("consecutive_gateway_failure", 10, .count), .init("enforcing_consecutive_gateway_failure", 11, .percent),
        .init("split_external_local_origin_errors", 12, .flag), .init("consecutive_local_origin_failure", 13, .count),
        .init("enforcing_consecutive_local_origin_failure", 14, .percent),
        .init("enforcing_local_origin_success_rate", 15, .percent), .init("failure_percentage_threshold", 16, .percent),
        .init("enforcing_failure_percentage", 17, .percent),
        .init("enforcing_failure_percentage_local_origin", 18, .percent),
        .init("failure_percentage_minimum_hosts", 19, .count), .init("failure_percentage_request_volume", 20, .count),
        .init("max_ejection_time", 21, .duration), .init("max_ejection_time_jitter", 22, .duration),
    ]
}
