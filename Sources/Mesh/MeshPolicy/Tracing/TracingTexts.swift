import JSON

/// The two keys of `Config` that contain Envoy's own settings for traces, as JSON in a text.
public struct TracingTexts: Sendable, Equatable {
    /// `tracing` of the bootstrap configuration. It names the provider for all listeners that name none.
    public static let bootstrapKey = "envoy_tracing_json"
    /// `tracing` of each HTTP listener.
    public static let listenerKey = "envoy_listener_tracing_json"
    static let keys = [Self.bootstrapKey, Self.listenerKey]

    public private(set) var hasBootstrapProvider = false
    /// The provider if the bootstrap configuration leaves it out, as an encoded `HttpConnectionManager.Tracing`. Else empty.
    public private(set) var uncheckedProvider: [UInt8] = []
    /// The encoded `HttpConnectionManager.Tracing`.
    public private(set) var listener: [UInt8]?
    public private(set) var hasListenerProvider = false

    public init() {}

    public var isEmpty: Bool { !self.hasBootstrapProvider && self.listener == nil }

    /// Replaces what this block sets. An empty text removes the setting.
    /// - Parameter config: the values of a `ProxyConfig`.
    public mutating func apply(_ config: [String: JSONValue]) {
        if config[Self.bootstrapKey] == .string("") {
            (self.hasBootstrapProvider, self.uncheckedProvider) = (false, [])
        }
        if config[Self.listenerKey] == .string("") { (self.hasListenerProvider, self.listener) = (false, nil) }
        if let text = config[Self.bootstrapKey]?.text, let provider = try? Self.provider(text) {
            let fields: [String: JSONValue] = provider.forBootstrap == nil ? ["provider": provider.forListeners] : [:]
            self.uncheckedProvider = EnvoyEncoding.message(fields, Self.listenerShape)
            self.hasBootstrapProvider = true
        }
        if let text = config[Self.listenerKey]?.text, let fields = try? Self.listenerFields(text) {
            self.listener = EnvoyEncoding.message(fields, Self.listenerShape)
            self.hasListenerProvider = fields["provider"] != nil
        }
    }

    /// `tracing` of the bootstrap configuration. Nil if the text names no provider, or one that the listeners must bring.
    public static func bootstrap(_ text: String) throws(ConfigEntryError) -> JSONValue? {
        guard let provider = try Self.provider(text)?.forBootstrap else { return nil }
        return JSONValue(["http": provider])
    }

    private static func provider(_ text: String) throws(ConfigEntryError) -> TraceProvider? {
        var reader = EnvoyJSONReader()
        let fields = try reader.message(try EnvoyJSONReader.parse(text), [.init("http", 0, .anything)], at: "")
        guard let provider = fields["http"] else { return nil }
        return try TraceProvider(provider, at: "http.")
    }

    /// Throws for a wrong value of one of the `keys`. Returns false for one that sets nothing.
    static func check(_ value: JSONValue, of key: String) throws(ConfigEntryError) -> Bool {
        guard let text = value.text else { throw .invalid("it must be text that contains JSON") }
        if key == Self.bootstrapKey { return try Self.provider(text) != nil }
        _ = try Self.listenerFields(text)
        return true
    }

    private static func listenerFields(_ text: String) throws(ConfigEntryError) -> [String: JSONValue] {
        var reader = EnvoyJSONReader()
        let shape: [EnvoyField] = Self.listenerShape + [.init("@type", 0, .text)]
        let fields = try reader.message(try EnvoyJSONReader.parse(text), shape, at: "")
        guard fields["@type"]?.text?.hasSuffix(".HttpConnectionManager.Tracing") ?? true else {
            throw .invalid("\"@type\" must end with HttpConnectionManager.Tracing")
        }
        return fields
    }
}

// MARK: - Envoy's API

extension TracingTexts {
    private static let share = EnvoyField.Shape.message([.init("value", 1, .percent)])

    /// `envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager.Tracing`.
    private static let listenerShape: [EnvoyField] = [
        .init("client_sampling", 3, Self.share), .init("random_sampling", 4, Self.share),
        .init("overall_sampling", 5, Self.share), .init("verbose", 6, .flag),
        .init("max_path_tag_length", 7, .wrapped(.count)), .init("custom_tags", 8, .list(Self.tag)),
        .init("provider", 9, .provider), .init("spawn_upstream_span", 10, .wrapped(.flag)),
        .init("operation", 11, .text), .init("upstream_operation", 12, .text),
        .init("no_context_propagation", 13, .flag),
    ]

    /// `envoy.type.tracing.v3.CustomTag`.
    private static let tag: [EnvoyField] = [
        .init("tag", 1, .text, .required), .init("literal", 2, .message([.init("value", 1, .text, .required)]), .oneOf),
        .init("environment", 3, .message(Self.named), .oneOf), .init("request_header", 4, .message(Self.named), .oneOf),
        .init("metadata", 5, .message(Self.metadata), .oneOf), .init("value", 6, .text, .oneOf),
    ]

    private static let named: [EnvoyField] = [.init("name", 1, .text, .required), .init("default_value", 2, .text)]

    private static let metadata: [EnvoyField] = [
        .init("kind", 1, .message(Self.metadataKind), .required),
        .init("metadata_key", 2, .message(Self.metadataKey), .required), .init("default_value", 3, .text),
    ]

    private static let metadataKind: [EnvoyField] = [
        .init("request", 1, .message([]), .oneOf), .init("route", 2, .message([]), .oneOf),
        .init("cluster", 3, .message([]), .oneOf), .init("host", 4, .message([]), .oneOf),
    ]

    private static let metadataKey: [EnvoyField] = [
        .init("key", 1, .text, .required), .init("path", 2, .list([.init("key", 1, .text, .required)]), .required),
    ]
}
