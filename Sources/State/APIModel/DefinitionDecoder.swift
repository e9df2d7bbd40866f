import JSON
import Units

/// Decodes the definitions of services and checks in the agent's routes and in configuration files. Field names may be in
/// CamelCase or snake_case, and their case does not matter (see Consul's API documentation, "Agent/Service" and "Agent/Check").
public struct DefinitionDecoder {
    /// The definition as it was written.
    let fields: JSONFields
    let weight: UInt32

    init(_ fields: JSONFields, weight: UInt32 = 0) { (self.fields, self.weight) = (fields, weight) }

    /// - Parameter weight: the default for one of the two weights when only the other is given. It differs between
    ///   files and requests.
    public static func service(_ json: JSONValue, weight: UInt32 = 0) throws(JSONError) -> ServiceDefinition {
        try Self(JSONFields(json, type: "structs.ServiceDefinition", snake: true), weight: weight)
            .read(ServiceDefinition.self)
    }

    public static func check(_ json: JSONValue) throws(JSONError) -> CheckDefinition {
        try Self(JSONFields(json, type: "structs.CheckDefinition", snake: true)).read(CheckDefinition.self)
    }

    /// Returns the type of a check that was registered in the catalog with this `Definition`. Empty if the check could not run.
    public static func type(ofCatalogDefinition json: JSONValue) throws(JSONError) -> String {
        let check = try Self(JSONFields(json, type: "structs.HealthCheckDefinition")).read(CheckDefinition.self)
        return check.interval > .zero || check.isTTL || check.isAlias ? check.type : ""
    }

    func read<Definition: APIDefinition>(_: Definition.Type) throws(JSONError) -> Definition {
        try self.fields.refuseEnterpriseFields()
        var definition = Definition()
        for field in Definition.fields where self.fields[field.name] != nil { try field.read(&definition, self) }
        return definition
    }
}

extension JSONFields {
    /// The fields `Port` and `Ports` of a service. If several ports are given, the first result is the default one.
    public var ports: (UInt32, [ServicePort]) {
        get throws(JSONError) {
            let port = try self.count("Port")
            let written = try self.objects("Ports", type: "structs.ServicePort") ?? []
            let ports = try written.map { fields throws(JSONError) in
                ServicePort(
                    name: try fields.string("Name"), port: try fields.count("Port"),
                    isDefault: try fields.bool("Default"))
            }
            let settled = ServicePort.settled(ports)
            return (port == 0 ? settled.first(where: \.isDefault)?.port ?? 0 : port, settled)
        }
    }
}

extension Locality {
    /// The field `Locality` of a service. Nil when it is missing.
    public init?(_ fields: JSONFields) throws(JSONError) {
        guard let locality = try fields.object("Locality", type: "structs.Locality") else { return nil }
        self.init(region: try locality.string("Region"), zone: try locality.string("Zone"))
    }
}
