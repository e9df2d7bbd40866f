import JSON
import Units

/// How a check gets its status. The raw value is the check's `Type` in the catalog. If a definition in the catalog gives
/// several types, the first of this list counts.
public enum CheckType: String, Sendable, CaseIterable {
    case grpc, http, ttl, tcp, udp, alias, docker, script, h2ping
    case osService = "os_service"
}

/// A check definition, from `PUT /v1/agent/check/register`, a service's inline check or a configuration file (see
/// Consul's documentation, "Define health checks"). Durations of zero mean "not given".
public struct CheckDefinition: APIDefinition {
    /// "" means the same as `name`, or the automatic id of a service's inline check.
    public var id = ""
    public var name = ""
    public var notes = ""
    /// "" for a check of the node.
    public var serviceID = ""
    /// `passing`, `warning` or `critical`. "" means the default, critical.
    public var status = ""
    public var token = ""

    public var ttl = Nanoseconds.zero
    /// The command and the arguments of a script check (`Args`, alias `ScriptArgs`).
    public var args: [String] = []
    public var dockerContainerID = ""
    public var shell = ""
    public var http = ""
    public var method = ""
    public var header: [Header] = []
    public var body = ""
    public var disableRedirects = false
    /// Statuses and ranges that pass instead of 2xx, such as `200,300-399`.
    public var expectedStatus: String = ""
    /// A text that the body must contain.
    public var expectedBody: String = ""
    public var tcp = ""
    public var tcpUseTLS = false
    public var udp = ""
    public var grpc = ""
    public var grpcUseTLS = false
    public var h2ping = ""
    /// True by default.
    public var h2pingUseTLS = true
    public var aliasNode = ""
    public var aliasService = ""
    public var osService = ""
    public var tlsServerName = ""
    public var tlsSkipVerify = false

    public var interval = Nanoseconds.zero
    public var timeout = Nanoseconds.zero
    public var deregisterCriticalServiceAfter = Nanoseconds.zero
    public var successBeforePassing: UInt32 = 0
    public var failuresBeforeWarning: UInt32 = 0
    public var failuresBeforeCritical: UInt32 = 0
    /// How many bytes of the output are kept. 0 means the agent's limit (4096).
    public var outputMaxSize: Int32 = 0

    public struct Header: Sendable, Equatable, Codable {
        public var name: String
        public var values: [String]
        public init(name: String, values: [String]) {
            self.name = name
            self.values = values
        }
    }

    public init() {}

    public var effectiveID: String { self.id.isEmpty ? self.name : self.id }

    /// The check's `Type` in the catalog. "" if the definition gives none.
    public var type: String {
        if Maintenance.isMaintenance(checkID: self.id) { return "maintenance" }
        return self.types.first?.rawValue ?? ""
    }

    /// All types that the definition gives. A valid check has exactly one.
    public var types: [CheckType] {
        CheckType.allCases.filter { type in
            switch type {
            case .grpc: !self.grpc.isEmpty
            case .http: !self.http.isEmpty
            case .ttl: self.ttl > .zero
            case .tcp: !self.tcp.isEmpty
            case .udp: !self.udp.isEmpty
            case .alias: self.isAlias
            case .docker: self.isScript && !self.dockerContainerID.isEmpty
            case .script: self.isScript && self.dockerContainerID.isEmpty
            case .h2ping: !self.h2ping.isEmpty
            case .osService: !self.osService.isEmpty
            }
        }
    }

    /// True if the check runs a program, on this machine or in a container.
    public var isScript: Bool { !self.args.isEmpty }
    public var isAlias: Bool { !self.aliasNode.isEmpty || !self.aliasService.isEmpty }
    public var isTTL: Bool { self.type == CheckType.ttl.rawValue }
}

extension CheckDefinition {
    /// A new field gets the next free number for `inCatalog`. The other numbers must stay, because they order stored bytes.
    public static let fields: [DefinitionField<Self>] = [
        .init("CheckID", "check_id", .text, "the same as `id`", stored: []) { check, json throws(JSONError) in
            check.id = try json.fields.string("CheckID")
        },
        .init(
            "ID", "id", .text, default: "the name; in a service `service:ID`", "must be unique on the agent",
            stored: [.init("id", \.id)]
        ) { check, json throws(JSONError) in
            if check.id.isEmpty { check.id = try json.fields.string("ID") }
        },
        .text("Name", "name", \.name, "name of the check"),
        .text("Notes", "notes", \.notes, "text for people"),
        .text("ServiceID", "service_id", \.serviceID, "service that the check belongs to"),
        .text(
            "Status", "status", \.status, default: "`critical`",
            "status until the first result: `passing`, `warning` or `critical`"),
        .text("Token", "token", \.token, "token for this check's writes to the catalog"),

        .texts("Args", "args", \.args, "program and arguments; exit code 0: passing, 1: warning, others: critical"),
        .init("ScriptArgs", "script_args", .texts, "the same as `args`", inCatalog: 15, stored: []) {
            check, json throws(JSONError) in
            if check.args.isEmpty { check.args = try json.fields.strings("ScriptArgs") }
        },
        .text(
            "DockerContainerID", "docker_container_id", \.dockerContainerID, "run `args` in this container",
            inCatalog: 16),
        .text("Shell", "shell", \.shell, "has no effect: put a shell into `args`", inCatalog: 17),
        .text("HTTP", "http", \.http, "URL; status 2xx: passing, 429: warning, others: critical", inCatalog: 1),
        .text("Method", "method", \.method, default: "`GET`", "HTTP method", inCatalog: 5),
        .text("Body", "body", \.body, "body of the request", inCatalog: 6),
        .flag("DisableRedirects", "disable_redirects", \.disableRedirects, "do not follow redirects", inCatalog: 7),
        .init(
            "Header", "header", .textsMap, "headers of the request", inCatalog: 4, stored: [.init("header", \.header)],
            read: readHeader),
        .init(
            "ExpectedStatus", "expected_status", .text, default: "`200-299`",
            "statuses that pass, such as `200,401,300-399`; only in Serai", inCatalog: 23,
            stored: [.init("expected_status", \.expectedStatus)], read: readExpectedStatus),
        .text(
            "ExpectedBody", "expected_body", \.expectedBody, "text that the body must contain; only in Serai",
            inCatalog: 24),
        .text("TCP", "tcp", \.tcp, "`host:port` of a TCP service", inCatalog: 8),
        .flag("TCPUseTLS", "tcp_use_tls", \.tcpUseTLS, "connect with TLS", inCatalog: 9),
        .text("UDP", "udp", \.udp, "`host:port` of a UDP service", inCatalog: 10),
        .text(
            "GRPC", "grpc", \.grpc, "`host:port` or `host:port/service`, for the health protocol of gRPC",
            inCatalog: 18),
        .flag("GRPCUseTLS", "grpc_use_tls", \.grpcUseTLS, "connect with TLS", inCatalog: 19),
        .text("H2PING", "h2ping", \.h2ping, "`host:port`, for an HTTP/2 ping", inCatalog: 11),
        .flag("H2PingUseTLS", "h2ping_use_tls", \.h2pingUseTLS, "connect with TLS", inCatalog: 13),
        .text("AliasNode", "alias_node", \.aliasNode, "repeat the status of this node", inCatalog: 20),
        .text("AliasService", "alias_service", \.aliasService, "repeat the status of this service", inCatalog: 21),
        .text("OSService", "os_service", \.osService, "systemd unit", inCatalog: 12),
        .text("TLSServerName", "tls_server_name", \.tlsServerName, "expected name in the certificate", inCatalog: 2),
        .flag("TLSSkipVerify", "tls_skip_verify", \.tlsSkipVerify, "do not verify the certificate", inCatalog: 3),
        .duration(
            "TTL", "ttl", \.ttl,
            "the application reports its status; the check is critical without a report for this time", inCatalog: 22),

        .duration("Interval", "interval", \.interval, "time between two probes; at least 1s"),
        .duration("Timeout", "timeout", \.timeout, default: "10s; scripts 30s", "timeout of one probe"),
        .duration(
            "DeregisterCriticalServiceAfter", "deregister_critical_service_after", \.deregisterCriticalServiceAfter,
            default: "never", "remove the service when the check was critical for so long; at least 1m"),
        .count(
            "SuccessBeforePassing", "success_before_passing", \.successBeforePassing, default: "0",
            "successes in a row before the check is passing"),
        .init(
            "FailuresBeforeCritical", "failures_before_critical", .count, default: "0",
            "failures in a row before the check is critical",
            stored: [.init("failures_before_critical", \.failuresBeforeCritical)]
        ) { check, json throws(JSONError) in
            check.failuresBeforeCritical = try json.fields.count("FailuresBeforeCritical")
            // The default of the next field.
            check.failuresBeforeWarning = check.failuresBeforeCritical
        },
        .count(
            "FailuresBeforeWarning", "failures_before_warning", \.failuresBeforeWarning,
            default: "`failures_before_critical`", "failures in a row before the check is warning"),
        .init(
            "OutputMaxSize", "output_max_size", .count, default: "`check_output_max_size`",
            "bytes of the output that are kept", inCatalog: 14, stored: [.init("output_max_size", \.outputMaxSize)],
            read: readOutputMaxSize),
    ]

    private static func readHeader(_ check: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        for entry in try json.fields.entries("Header", type: "map[string][]string") {
            let list = JSONFields([.init(name: "Header", value: entry.value)])
            check.header.append(.init(name: entry.name, values: try list.strings("Header")))
        }
    }

    /// The API also takes a number, and a list.
    private static func readExpectedStatus(_ check: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        let value: JSONValue = json.fields["ExpectedStatus"] ?? .null
        var parts: [String] = []
        for element in value.elements.isEmpty && value != .array([]) ? [value] : value.elements {
            switch element {
            case .number(let text), .string(let text): parts.append(text)
            case .null, .bool, .array, .object: throw JSONError("ExpectedStatus must be a text such as \"200,300-399\"")
            }
        }
        check.expectedStatus = parts.joined(separator: ",")
    }

    /// Keeps negative values, so that the validation can refuse them.
    private static func readOutputMaxSize(_ check: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        if case .number(let text) = json.fields["OutputMaxSize"], let size = Int32(text), size < 0 {
            check.outputMaxSize = size
        } else {
            check.outputMaxSize = Int32(clamping: try json.fields.count("OutputMaxSize"))
        }
    }
}
