import JSON
import Units

/// One of several ports of a service (see Consul's documentation, "Service definition reference", `ports`).
public struct ServicePort: Sendable, Hashable, Codable {
    public var name: String
    public var port: UInt32
    /// True for the port that clients get if they ask for none.
    public var isDefault: Bool

    /// The names on an agent's disk.
    private enum CodingKeys: String, CodingKey { case name, port, isDefault = "default" }

    public init(name: String, port: UInt32, isDefault: Bool = false) {
        self.name = name
        self.port = port
        self.isDefault = isDefault
    }
}

extension ServicePort {
    /// Reads `json(_:)`. Entries that can't be read are left out.
    public static func list(_ json: [UInt8]) -> [ServicePort] {
        if json.isEmpty { return [] }
        return ((try? JSONValue.parse(json))?.elements ?? []).compactMap { entry in
            let fields = entry.fields
            guard let name = fields["Name"]?.text, let port = fields["Port"]?.integer.flatMap({ UInt32(exactly: $0) })
            else { return nil }
            return ServicePort(name: name, port: port, isDefault: fields["Default"] == .bool(true))
        }
    }

    /// The JSON that the catalog stores and shows. Empty without ports.
    /// - Parameter ports: without a `problem`, so that no name needs escapes.
    public static func json(_ ports: [ServicePort]) -> [UInt8] {
        if ports.isEmpty { return [] }
        let entries = ports.map { #"{"Name":"\#($0.name)","Port":\#($0.port),"Default":\#($0.isDefault)}"# }
        return Array("[\(entries.joined(separator: ","))]".utf8)
    }

    /// Marks the first port as the default if none is.
    public static func settled(_ ports: [ServicePort]) -> [ServicePort] {
        var ports = ports
        if !ports.isEmpty, !ports.contains(where: \.isDefault) { ports[0].isDefault = true }
        return ports
    }

    /// Says what is wrong with a service's list of ports. Nil if it is valid.
    /// - Parameter port: the service's `Port`. It may be missing, or the same as the default port.
    public static func problem(in ports: [ServicePort], port: UInt32) -> String? {
        guard let normal = self.settled(ports).first(where: \.isDefault) else { return nil }
        var names: Set<String> = []
        for port in ports {
            if !self.isLabel(port.name) {
                return "Ports: a port's name must have 1 to 63 letters, digits, hyphens or underscores, not "
                    + "\"\(port.name.prefix(80))\""
            }
            if !names.insert(port.name.asciiLowercased).inserted {
                return "Ports: two ports have the name \"\(port.name)\""
            }
            if !(1...65_535).contains(port.port) {
                return "Ports: the port \"\(port.name)\" must be between 1 and 65535"
            }
        }
        if ports.count(where: \.isDefault) > 1 { return "Ports: only one port can be the default" }
        if port != 0, port != normal.port { return "Port and Ports can't both be set" }
        return nil
    }

    /// The names are labels in DNS and in the server names of TLS.
    private static func isLabel(_ name: String) -> Bool {
        (1...63).contains(name.utf8.count)
            && name.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
                    true
                default: false
                }
            }
    }
}
