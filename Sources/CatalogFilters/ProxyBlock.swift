import Filter
import JSON

// The fields of the `Proxy` block of a registration, which is stored as JSON.

extension JSONValue {
    fileprivate func field(_ name: String) -> JSONValue {
        guard case .object(let fields) = self else { return .null }
        return fields.first { $0.name == name }?.value ?? .null
    }

    fileprivate func text(_ name: String) -> String {
        if case .string(let text) = self.field(name) { text } else { "" }
    }

    fileprivate func integer(_ name: String) -> Int64 {
        if case .number(let text) = self.field(name) { Int64(text) ?? 0 } else { 0 }
    }

    fileprivate func list(_ name: String) -> [JSONValue] {
        if case .array(let rows) = self.field(name) { rows } else { [] }
    }
}

extension FilterField<JSONValue> {
    fileprivate static func text(_ name: String) -> Self { .string { $0.text(name) } }
    fileprivate static func integer(_ name: String) -> Self { .integer { $0.integer(name) } }
    fileprivate static func flag(_ name: String) -> Self { .boolean { $0.field(name) == .bool(true) } }
    fileprivate static func part(_ name: String, _ schema: FilterSchema<JSONValue>) -> Self {
        .object({ $0.field(name) }, schema)
    }
    fileprivate static func parts(_ name: String, _ schema: FilterSchema<JSONValue>) -> Self {
        .objects({ $0.list(name) }, schema)
    }
}

extension FilterSchema<JSONValue> {
    fileprivate static let meshGateway = FilterSchema(["Mode": .text("Mode")])

    static let proxy = FilterSchema([
        "Mode": .text("Mode"),
        "DestinationServiceName": .text("DestinationServiceName"),
        "DestinationServiceID": .text("DestinationServiceID"),
        "LocalServiceAddress": .text("LocalServiceAddress"),
        "LocalServicePort": .integer("LocalServicePort"),
        "LocalServiceSocketPath": .text("LocalServiceSocketPath"),
        "MeshGateway": .part("MeshGateway", .meshGateway),
        "Expose": .part(
            "Expose",
            FilterSchema([
                "Checks": .flag("Checks"),
                "Paths": .parts(
                    "Paths",
                    FilterSchema([
                        "ListenerPort": .integer("ListenerPort"),
                        "LocalPathPort": .integer("LocalPathPort"),
                        "Path": .text("Path"),
                        "Protocol": .text("Protocol"),
                        "ParsedFromCheck": .flag("ParsedFromCheck"),
                    ])),
            ])),
        "Upstreams": .parts(
            "Upstreams",
            FilterSchema([
                "DestinationType": .text("DestinationType"),
                "DestinationNamespace": .text("DestinationNamespace"),
                "DestinationName": .text("DestinationName"),
                "DestinationPort": .text("DestinationPort"),
                "Datacenter": .text("Datacenter"),
                "LocalBindAddress": .text("LocalBindAddress"),
                "LocalBindPort": .integer("LocalBindPort"),
                "LocalBindSocketPath": .text("LocalBindSocketPath"),
                "MeshGateway": .part("MeshGateway", .meshGateway),
            ])),
    ])
}
