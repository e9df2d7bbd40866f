import JSON
import Registry
import Units

/// A deregistration without `ServiceID` and `CheckID` removes a whole node. So a field that was meant as one of them is an error.
enum NodeRemovalGuard {
    static func check(_ body: JSONValue, node: String, in registry: Registry?) throws(JSONError) {
        guard case .object(let fields) = body else { return }
        // These values name no instance or check.
        let empty: [JSONValue] = [.null, .string(""), .array([]), .object([]), .number("0"), .bool(false), .bool(true)]
        let id: String? = registry?.node(named: node).value?.id
        let hasAddress: Bool = JSONFields(fields).has("Address")
        if hasAddress, let registry, self.repeatsRegistration(JSONFields(fields), of: node, in: registry) { return }
        let hasNamesake: Bool =
            registry.map { $0.check(node, onNode: node) != nil || $0.services(onNode: node).contains { $0.id == node } }
            ?? true
        for field in fields where !empty.contains(field.value) && field.name.utf8.count <= 64 {
            let name: String = field.name.lowercased().filter(\.isLetter)
            if case .string(let text) = field.value {
                // Some scripts send a whole row of the list of nodes.
                let isNodeID: Bool =
                    name == "id"
                    && (id.map { $0.asciiLowercased == text.asciiLowercased } ?? (hasAddress || text.utf8.count == 36))
                if isNodeID || text == node && (name == "name" || name == "id" && !hasNamesake) { continue }
            }
            guard let meant = self.field(meantBy: name) else { continue }
            throw JSONError(
                "json: unknown field \"\(field.name)\": did you mean \(meant)? Leave it out to remove the whole node")
        }
    }

    /// True if the body describes all of an external node: some programs send one body to register and to deregister.
    private static func repeatsRegistration(_ fields: JSONFields, of node: String, in registry: Registry) -> Bool {
        guard case .object(let written)? = fields["Service"], registry.check(Registry.agentCheckID, onNode: node) == nil
        else { return false }
        let service = JSONFields(written)
        let id: JSONValue? = (service["ID"] ?? .string("")) == .string("") ? service["Service"] : service["ID"]
        return registry.nodeServices(node).value?.services.allSatisfy { JSONValue.string($0.id) == id } ?? true
    }

    private static func field(meantBy name: String) -> String? {
        func resembles(_ word: String) -> Bool {
            name.contains(word) || abs(name.count - word.count - 2) <= 2 && Spelling.distance(name, word + "id") <= 2
        }
        if resembles("check") { return "CheckID" }
        return resembles("service")
            || ["id", "name", "sid", "svc", "svcid", "svcname", "instance", "instanceid", "instancename"].contains(name)
            ? "ServiceID" : nil
    }
}
