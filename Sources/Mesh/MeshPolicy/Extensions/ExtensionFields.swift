import HCL
import JSON

// The `Arguments` of each extension. They are stored as they were written, and read with these tables.

extension EnvoyExtension {
    static let fields: [EntryField] = EntryField.list(
        "EnvoyExtensions", EntryField.text("Name").always.checked(.required, .oneOf(Kind.allCases.map(\.rawValue))),
        EntryField.flags("Required"), EntryField.settings("Arguments"),
        EntryField.text("ConsulVersion", "EnvoyVersion").checked(.versions))
}

extension EnvoyExtension.Kind {
    var shape: [EntryField] {
        switch self {
        case .lua: Self.luaFields
        case .authorization: Self.authorizationFields
        case .accessLog: Self.accessLogFields
        case .wasm: Self.wasmFields
        case .propertyOverride: Self.overrideFields
        }
    }

    private static func proxyType(or others: String...) -> [EntryField] {
        EntryField.text("ProxyType").checked(.oneOf([EnvoyExtension.sidecar] + others))
    }

    private static func direction(_ name: String) -> [EntryField] {
        EntryField.text(name).checked(.oneOf(["inbound", "outbound"]))
    }

    private static let luaFields: [EntryField] = [
        proxyType(or: "api-gateway"), direction("Listener").checked(.required),
        EntryField.text("Script").checked(.required),
    ].flatMap { $0 }

    // MARK: - Extensions that call a server

    private static let target: [EntryField] = EntryField.object(
        "Target", EntryField.object("Service", EntryField.text("Name")), EntryField.text("URI"),
        EntryField.durations("Timeout")
    ).checked(.exactlyOne("Service", "URI"))

    private static func headers(_ name: String) -> [EntryField] {
        EntryField.list(
            name, EntryField.text("Key").checked(.required, .headerName),
            EntryField.text("Value").checked(.oneLine, .formats))
    }

    private static func matchers(_ names: String...) -> [EntryField] {
        names.flatMap { name -> [EntryField] in
            EntryField.list(
                name, EntryField.text("Exact", "Prefix", "Suffix", "Contains"),
                EntryField.text("SafeRegex").checked(.expression), EntryField.flags("IgnoreCase"))
        }.checked(
            .that("each needs exactly one of Exact, Prefix, Suffix, Contains and SafeRegex") { name, object in
                object.list(name).allSatisfy { $0.value.fields?.count(where: { $0.name != "IgnoreCase" }) == 1 }
            })
    }

    private static let grpcService: [EntryField] = EntryField.object(
        "GrpcService", target, EntryField.text("Authority").checked(.oneLine), headers("InitialMetadata"))

    private static let httpService: [EntryField] = EntryField.object(
        "HttpService", target, EntryField.text("PathPrefix").checked(.absolutePath, .oneLine),
        EntryField.object("AuthorizationRequest", matchers("AllowedHeaders"), headers("HeadersToAdd")),
        EntryField.object(
            "AuthorizationResponse",
            matchers(
                "AllowedUpstreamHeaders", "AllowedUpstreamHeadersToAppend", "AllowedClientHeaders",
                "AllowedClientHeadersOnSuccess", "DynamicMetadataFromHeaders")))

    private static let filterNames: [String] = [
        "http.jwt_authn", "http.rbac", "http.local_ratelimit", "http.lua", "http.wasm", "http.ext_authz", "http.router",
        "network.rbac", "network.connection_limit", "network.wasm", "network.ext_authz", "network.tcp_proxy",
    ].map { "envoy.filters." + $0 }

    private static let authorizationFields: [EntryField] = [
        proxyType(or: "api-gateway"), direction("ListenerType"),
        EntryField.object(
            "InsertOptions",
            EntryField.text("Location").checked(.oneOf(EnvoyExtension.Location.allCases.map(\.rawValue))),
            EntryField.text("FilterName").checked(.oneOf(filterNames))),
        EntryField.object(
            "Config", grpcService, httpService, EntryField.text("BootstrapMetadataLabelsKey", "StatPrefix"),
            EntryField.flags("ClearRouteCache", "IncludePeerCertificate"),
            EntryField.texts("MetadataContextNamespaces"),
            EntryField.flags("FailureModeAllow").checked(.notOffered("calls fail while the server does not respond")),
            EntryField.integers("StatusOnError").checked(.errorStatus),
            EntryField.object(
                "WithRequestBody", EntryField.integers("MaxRequestBytes").checked(.required, .count),
                EntryField.flags("AllowPartialMessage", "PackAsBytes"))
        ).checked(.exactlyOne("GrpcService", "HttpService")),
    ].flatMap { $0 }

    private static let accessLogFields: [EntryField] = [
        proxyType(), direction("ListenerType"),
        EntryField.object(
            "Config", EntryField.text("LogName"), grpcService.checked(.required),
            EntryField.durations("BufferFlushInterval"),
            EntryField.integers("BufferSizeBytes").keptZero.checked(.count),
            EntryField.texts("FilterStateObjectsToLog"),
            EntryField.object(
                "RetryPolicy", EntryField.object("RetryBackOff", EntryField.durations("BaseInterval", "MaxInterval")),
                EntryField.integers("NumRetries").keptZero.checked(.count)),
            EntryField.anything("Body").checked(.formats), EntryField.settings("Attributes").checked(.formats),
            EntryField.settings("ResourceAttributes")
        ).checked(.required),
    ].flatMap { $0 }

    // MARK: - The others

    private static let machine: [EntryField] = EntryField.object(
        "VmConfig", EntryField.text("VmID", "Configuration"),
        EntryField.text("Runtime").checked(.oneOf(["v8", "wasmtime", "wamr", "wavm"])),
        EntryField.object(
            "Code",
            EntryField.anything("Remote").checked(.notOffered("the module must be a file on the proxy's machine")),
            EntryField.object("Local", EntryField.text("Filename"))
        ).checked(.required("needs Local.Filename")),
        EntryField.object("EnvironmentVariables", EntryField.texts("HostEnvKeys"), EntryField.textMap("KeyValues")))

    private static let wasmFields: [EntryField] = [
        proxyType(), direction("ListenerType").checked(.required),
        EntryField.text("Protocol").checked(.required, .oneOf(["http", "tcp"])),
        EntryField.object(
            "PluginConfig", EntryField.text("Name", "RootID", "Configuration"), machine.checked(.required),
            EntryField.object("CapabilityRestrictionConfiguration", EntryField.settings("AllowedCapabilities"))
        ).checked(.required),
    ].flatMap { $0 }

    private static let overrideFields: [EntryField] = [
        // `Debug` asks for errors that list all fields. They always do.
        proxyType(or: "terminating-gateway"), EntryField.flags("Debug"),
        EntryField.list(
            "Patches",
            EntryField.object(
                "ResourceFilter",
                EntryField.text("ResourceType").checked(
                    .required, .oneOf(PropertyPatch.Resource.allCases.map(\.rawValue))),
                direction("TrafficDirection").checked(.required),
                EntryField.list("Services", EntryField.text("Name").checked(.required))
            ).checked(.required),
            EntryField.text("Op").checked(.required, .oneOf(["add", "remove"])),
            EntryField.text("Path").checked(.required, .absolutePath), EntryField.anything("Value").keptZero
        ).checked(.required),
    ].flatMap { $0 }
}

extension FieldRule {
    fileprivate static let count: FieldRule = .range(0...Int(UInt32.max))

    fileprivate static let oneLine: FieldRule = .text {
        $0.utf8.contains { $0 < 0x20 } ? "must have no control characters" : nil
    }

    fileprivate static let errorStatus: FieldRule = .that("must be a status of 4xx or 5xx that Envoy knows") {
        name, object in
        let known: [ClosedRange<Int>] = [400...417, 421...424, 426...426, 428...429, 431...431, 500...508, 510...511]
        return known.contains { $0.contains(object.integer(name) ?? 403) }
    }

    fileprivate static let versions: FieldRule = .text { text in
        let isRight: Bool = text.split(separator: ",", omittingEmptySubsequences: false).allSatisfy { part in
            part.drop { " <>=!~v".contains($0) }.first?.isNumber == true
        }
        return isRight ? nil : "must be a constraint, such as \">= 1.16.0, < 2.0.0\""
    }

    /// Envoy replaces commands in all texts within the value.
    fileprivate static let formats: FieldRule = .init { name, object in
        func problems(_ value: JSONValue) -> [String] {
            if let text = value.text { return FormatString.problem(in: text).map { [$0] } ?? [] }
            return (value.elements + value.fields.values).flatMap(problems)
        }
        return problems(JSONValue(object.object(name).value)).min()
    }

    fileprivate static func exactlyOne(_ first: String, _ second: String) -> FieldRule {
        .that("needs exactly one of \(first) and \(second)") { name, object in
            object.object(name).has(first) != object.object(name).has(second)
        }
    }
}
