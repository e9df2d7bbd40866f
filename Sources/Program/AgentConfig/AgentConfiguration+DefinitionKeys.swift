import APIModel

// The keys of service, check and watch definitions. They may be in snake_case or in the API's spelling, and their case
// does not matter.
extension ConfigurationKeys {
    static let definitions = ownDefinitions.merging(definitions(of: ProxyBlock.shape)) { own, _ in own }

    private static let ownDefinitions: [String: ConfigurationVocabulary] = [
        "<service>": .init(service, takesCamelCase: true), "<check>": .init(check, takesCamelCase: true),
        "<weights>": .init(weights, takesCamelCase: true), "<address>": .init(address, takesCamelCase: true),
        "<connect>": .init(connect, takesCamelCase: true), "<locality>": .init(locality, takesCamelCase: true),
        "<port>": .init(port, takesCamelCase: true),
        "<watch>": .init(watch), "<handler>": .init(handler), "<sink>": .init(auditSink),
        // This block's keys are in the list of all keys, but they may be written in the API's spelling too.
        "connect.ca_config": .init(takesCamelCase: true),
    ]

    static let service: [ConfigurationKey] =
        keys(
            of: ServiceDefinition.fields,
            moving: [
                ("name", before: "id"), ("tagged_addresses", before: "meta"), ("token", before: "locality"),
                ("proxy", before: "locality"), ("connect", before: "locality"),
            ]) + [.onlyDefault("namespace"), .onlyDefault("partition")]

    static let check: [ConfigurationKey] =
        keys(
            of: CheckDefinition.fields,
            moving: [
                ("name", before: "check_id"), ("id", before: "check_id"), ("ttl", before: "args"),
                ("header", before: "body"), ("failures_before_warning", before: "failures_before_critical"),
            ]) + [
            .refused("script", "write the program and its arguments as a list in `args`"),
            .onlyDefault("namespace"), .onlyDefault("partition"),
        ]

    /// - Parameter moves: the keys that the documentation lists in another place than the one in which they are read.
    private static func keys<Definition>(
        of fields: [DefinitionField<Definition>], moving moves: [(String, before: String)]
    ) -> [ConfigurationKey] {
        var keys = fields.map { field in
            let shape: ConfigurationShape =
                switch field.kind {
                case .text: .text
                case .texts: .texts
                case .flag: .flag
                case .count: .count
                case .duration: .duration
                case .textMap: .textMap
                case .textsMap: .textsMap
                case .object(let name): .block("<\(name)>")
                case .objects(let name): .blocks("<\(name)>")
                case .objectMap(let name): .map("<\(name)>")
                }
            return ConfigurationKey.live(field.key, shape, default: field.standard, field.about)
        }
        for (moved, next) in moves {
            guard let index = keys.firstIndex(where: { $0.path == moved }) else { continue }
            let key = keys.remove(at: index)
            keys.insert(key, at: keys.firstIndex { $0.path == next } ?? index)
        }
        return keys
    }

    private static let weights: [ConfigurationKey] = [.live("passing", .count, ""), .live("warning", .count, "")]
    private static let address: [ConfigurationKey] = [.live("address", .text, ""), .live("port", .count, "")]
    private static let port: [ConfigurationKey] = [
        .live("name", .text, ""), .live("port", .count, ""), .live("default", .flag, ""),
    ]
    private static let locality: [ConfigurationKey] = [.live("region", .text, ""), .live("zone", .text, "")]

    private static let connect: [ConfigurationKey] = [
        .live("native", .flag, ""), .live("sidecar_service", .block("<service>"), ""),
    ]

    /// Keys that files may have besides the fields of an object of the API, by the object's type.
    private static let furtherKeys: [String: [ConfigurationKey]] = [
        ProxyBlock.goType: [.live("envoy_extensions", .any, ""), .live("access_logs", .any, "")],
        ProxyBlock.NamedPort.goType: [.live("default", .flag, "")],
        ProxyBlock.Expose.goType: [.live("port", .count, "")],
    ]

    /// The vocabularies of an object of the API, and of all objects within it.
    private static func definitions(of object: ObjectShape) -> [String: ConfigurationVocabulary] {
        var found: [String: ConfigurationVocabulary] = [:]
        func add(_ part: ObjectShape) -> String {
            found.merge(self.definitions(of: part)) { known, _ in known }
            return "<\(part.goType)>"
        }
        let keys = object.fields.filter { !$0.traits.contains(.notInFiles) }.map { field in
            let shape: ConfigurationShape =
                switch field.kind {
                case .text: .text
                case .integer: .count
                case .flag: .flag
                case .settings: .any
                case .object(let part): .block(add(part))
                case .objects(let part): .blocks(add(part))
                }
            return ConfigurationKey.live(field.snakeCaseName, shape, "")
        }
        found["<\(object.goType)>"] = .init(keys + (self.furtherKeys[object.goType] ?? []), takesCamelCase: true)
        return found
    }

    static let watch: [ConfigurationKey] = [
        .live(
            "type", .text,
            """
            `key`, `keyprefix`, `services`, `nodes`, `service`, `checks`, `event`, `connect_roots`, `connect_leaf` or `agent_service`; \
            required
            """),
        .live("key", .text, "for type `key`"),
        .live("prefix", .text, "for type `keyprefix`"),
        .live("service", .text, "for types `service`, `checks` and `connect_leaf`"),
        .live("service_id", .text, "for type `agent_service`"),
        .live("tag", .texts, "for types `service` and `checks`: only those with all these tags"),
        .live("passingonly", .flag, default: "false", "for type `service`: only healthy instances"),
        .live("state", .text, default: "`any`", "for type `checks`: only checks with this status"),
        .live("name", .text, default: "all", "for type `event`: only events with this name"),
        .live("filter", .text, "filter expression, as in the HTTP API"),
        .live("stale", .flag, default: "false", "allow stale reads from any server"),
        .live("token", .text, "token for the requests"),
        .live("handler_type", .text, default: "`script`", "`script` or `http`"),
        .live("args", .texts, "program and arguments; gets JSON on standard input and the index in `CONSUL_INDEX`"),
        .live("handler", .text, "command line for `/bin/sh -c`; `args` is safer"),
        .live(
            "http_handler_config", .block("<handler>"),
            "for type `http`: `path`, `method`, `timeout`, `header`, `tls_skip_verify`"),
        .live(
            "datacenter", .text,
            "a linked datacenter to watch; not for the types `event`, `agent_service` and `connect_…`"),
    ]

    private static let handler: [ConfigurationKey] = [
        .live("path", .text, ""), .live("method", .text, ""), .live("timeout", .duration, ""),
        .live("header", .textsMap, ""), .live("tls_skip_verify", .flag, ""),
    ]
}
