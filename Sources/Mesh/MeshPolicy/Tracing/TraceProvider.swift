import JSON

/// The extension of Envoy that sends spans, with its settings (`envoy.config.trace.v3.Tracing.Http`). It may be any that Envoy
/// has. Serai checks the usual settings of Zipkin, Datadog and OpenTelemetry, and turns their old forms into today's.
struct TraceProvider {
    private var name: String
    private var type: String
    private var settings: [String: JSONValue]
    /// True if Serai knows that Envoy can parse all settings.
    private var isChecked = false
    /// True if it was written in a form that Envoy has dropped.
    private var isOld = false
    private let written: JSONValue

    private static let prefix = "type.googleapis.com/envoy.config.trace."
    private static let zipkin = Self.prefix + "v3.ZipkinConfig"
    private static let datadog = Self.prefix + "v3.DatadogConfig"

    private static let shape: [EnvoyField] = [
        .init("name", 0, .text, .required), .init("typed_config", 0, .anything, .oneOf),
        .init("config", 0, .anything, .oneOf),
    ]

    private static let service: [EnvoyField] = [
        .init("envoy_grpc", 0, .message([.init("cluster_name", 0, .text, .required)]), .oneOf),
        .init("google_grpc", 0, .anything, .oneOf), .init("timeout", 0, .duration),
    ]

    private static let known: [String: [EnvoyField]] = [
        Self.zipkin: [
            .init("collector_cluster", 0, .text), .init("collector_service", 0, .anything),
            .init("collector_endpoint", 0, .text), .init("collector_endpoint_version", 0, .text),
            .init("collector_hostname", 0, .text), .init("trace_id_128bit", 0, .flag),
            .init("shared_span_context", 0, .flag),
        ],
        Self.datadog: [.init("collector_cluster", 0, .text, .required), .init("service_name", 0, .text)],
        Self.prefix + "v3.OpenTelemetryConfig": [
            .init("grpc_service", 0, .message(Self.service), .oneOf), .init("http_service", 0, .anything, .oneOf),
            .init("service_name", 0, .text),
        ],
    ]

    /// - Parameter path: ends with a dot.
    init(_ written: JSONValue, at path: String) throws(ConfigEntryError) {
        var reader = EnvoyJSONReader()
        let fields = try reader.message(written, Self.shape, at: path)
        let name = fields["name"]?.text ?? ""
        let inner = path + (fields["config"] == nil ? "typed_config." : "config.")
        var settings: [String: JSONValue] = (fields["typed_config"] ?? fields["config"])?.fields ?? [:]
        var type = settings.removeValue(forKey: "@type")?.text ?? ""
        let isWrapped = type.hasSuffix(".TypedStruct")
        if isWrapped {
            type = (settings["type_url"] ?? settings["typeUrl"])?.text ?? ""
            settings = settings["value"]?.fields ?? [:]
        }
        let writtenType = type
        // Before `typed_config`, the name said the type.
        if fields["config"] != nil {
            type = name.hasSuffix(".zipkin") ? Self.zipkin : name.hasSuffix(".datadog") ? Self.datadog : ""
        }
        guard type.hasPrefix("type.googleapis.com/") else {
            throw .invalid("\(path)typed_config needs an \"@type\", such as \(quote(Self.zipkin))")
        }
        type = type.replacing(Self.prefix + "v2.", with: Self.prefix + "v3.")
        (self.name, self.type, self.settings, self.written) = (name, type, settings, written)
        // Envoy refuses the field `config` even if it is null.
        self.isOld = type != writtenType || written.fields["config"] != nil
        guard let shape = Self.known[type] else { return }
        reader = EnvoyJSONReader(isOpen: true)
        self.settings = try reader.message(JSONValue(settings), shape, at: inner)
        self.isChecked = !reader.hasUnchecked && !isWrapped
        if type == Self.zipkin { try self.completeZipkin(at: inner) }
    }

    /// Envoy does not refuse another version than these two: it crashes.
    private mutating func completeZipkin(at path: String) throws(ConfigEntryError) {
        for name in ["collector_cluster", "collector_endpoint"]
        where self.settings["collector_service"] == nil && (self.settings[name]?.text ?? "").isEmpty {
            throw .invalid("\(path)\(name) is required")
        }
        let key = "collector_endpoint_version"
        switch self.settings[key]?.text ?? "HTTP_JSON_V1" {
        case "HTTP_JSON", "HTTP_PROTO": break
        case "HTTP_JSON_V1":
            (self.settings[key], self.isOld) = (.string("HTTP_JSON"), true)
            if self.settings["collector_endpoint"] == .string("/api/v1/spans") {
                self.settings["collector_endpoint"] = .string("/api/v2/spans")
            }
        default: throw .invalid("\(path)\(key) must be HTTP_JSON or HTTP_PROTO")
        }
    }

    /// The settings are in a `TypedStruct`, which Envoy converts to their type. So Serai needs no schema for them.
    var forListeners: JSONValue {
        self.json([
            "@type": .string("type.googleapis.com/xds.type.v3.TypedStruct"), "type_url": .string(self.type),
            "value": JSONValue(self.settings),
        ])
    }

    /// Nil if Serai has not checked all settings. Envoy does not start with a provider that it lacks or can't parse.
    var forBootstrap: JSONValue? {
        guard self.isChecked else { return nil }
        return self.isOld ? self.json(self.settings.merging(["@type": .string(self.type)]) { $1 }) : self.written
    }

    private func json(_ config: [String: JSONValue]) -> JSONValue {
        JSONValue(["name": .string(self.name), "typed_config": JSONValue(config)])
    }
}
