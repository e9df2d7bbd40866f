import JSON
import Units

/// A deregistration without `ServiceID` and `CheckID` removes a whole node. So a field that was meant as one of them is an error.
enum NodeRemovalGuard {
    /// - Parameter id: that of the stored node. Nil if there is none.
    static func check(_ body: JSONValue, node: String, id: String?) throws(JSONError) {
        guard case .object(let fields) = body else { return }
        let empty: [JSONValue] = [.null, .string(""), .array([]), .object([])]
        let hasAddress: Bool = JSONFields(fields).has("Address")
        for field in fields where !empty.contains(field.value) && field.name.utf8.count <= 64 {
            let name: String = field.name.lowercased().filter(\.isLetter)
            if case .string(let text) = field.value {
                // Some scripts send a whole row of the list of nodes.
                let isNodeID: Bool =
                    name == "id" && (id.map { $0.asciiLowercased == text.asciiLowercased } ?? hasAddress)
                if isNodeID || name == "name" && text == node { continue }
            }
            guard let meant = self.field(meantBy: name) else { continue }
            throw JSONError(
                "json: unknown field \"\(field.name)\": did you mean \(meant)? Leave it out to remove the whole node")
        }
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
