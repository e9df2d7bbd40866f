import JSON
import Units

/// Unknown fields of a registration are ignored. But a service without its check counts as healthy, so a field that was meant as a
/// check is an error.
public enum DroppedChecks {
    private static let targets: [String] = [
        "HTTP", "TCP", "UDP", "GRPC", "H2PING", "TTL", "Args", "AliasNode", "AliasService", "OSService",
    ]
    private static let synonyms: [String: String] = [
        "script": "Args", "command": "Args", "cmd": "Args", "exec": "Args", "url": "HTTP", "uri": "HTTP",
        "https": "HTTP",
    ]

    /// For the definition of a service, with its sidecar.
    public static func refuse(inService json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else { return }
        let fields = JSONFields(written, snake: true)
        try self.refuse(inRegistration: json)
        if !self.hasContent(fields["Check"]), !self.hasContent(fields["Checks"]) {
            for name in fields["Interval"] == nil ? ["TTL"] : self.targets {
                guard case .string(let text)? = fields[name], !JSONValue.string(text).isUnset else { continue }
                throw JSONError("json: unknown field \"\(name)\": put it into Check. The check would be dropped")
            }
        }
        for check in (fields["Checks"]?.elements ?? []) + [fields["Check"] ?? .null] { try self.refuse(inCheck: check) }
        guard case .object(let connect)? = fields["Connect"] else { return }
        try self.refuse(inService: JSONFields(connect, snake: true)["SidecarService"] ?? .null)
    }

    /// For an object that may have `Check` and `Checks`.
    public static func refuse(inRegistration json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else { return }
        let fields = JSONFields(written)
        let hasCheck: Bool = self.hasContent(fields["Check"]) || self.hasContent(fields["Checks"])
        for (name, field) in self.named(self.strayFields(in: written)) {
            // A program may also send data of its own, such as `LastCheck`.
            guard self.isMisspelt(name) || !hasCheck && self.definesCheck(field.value) else { continue }
            throw self.error(field, meant: field.value.elements.isEmpty ? "Check" : "Checks")
        }
    }

    /// The unknown fields that have objects, and a name like `Check`.
    public static func strayFields(in written: [JSONValue.Field]) -> [JSONValue.Field] {
        let others: [JSONValue.Field] = written.filter {
            self.hasContent($0.value) && !["check", "checks"].contains($0.name.asciiLowercased)
        }
        return self.named(others).filter {
            $0.name.hasSuffix("check") || $0.name.hasSuffix("checks") || self.isMisspelt($0.name)
        }.map { $0.field }
    }

    private static func isMisspelt(_ name: String) -> Bool {
        Spelling.distance(name, "checks") <= 1 || Spelling.distance(name, "check") <= 1
    }

    private static func definesCheck(_ value: JSONValue) -> Bool {
        guard case .object(let written) = value else { return value.elements.contains { self.definesCheck($0) } }
        let fields = JSONFields(written, snake: true)
        let names: [String] = self.targets + Array(self.synonyms.keys) + ["CheckID", "Name", "Definition", "Interval"]
        return names.contains { !(fields[$0] ?? .null).isUnset }
    }

    /// For the `Service` of a registration in the catalog.
    public static func refuse(inCatalogService json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else { return }
        for name in ["Check", "Checks"] where self.hasContent(JSONFields(written)[name]) {
            throw JSONError("json: unknown field \"\(name)\": put it beside Service. The check would be dropped")
        }
    }

    /// For a new session. Without its checks, its locks would outlast their failure.
    public static func refuse(inSession json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else { return }
        let known: [String] = ["Checks", "NodeChecks", "ServiceChecks"]
        // A session has the node's own check anyway. Some programs send a list under two spellings.
        let kept: [JSONValue] = known.compactMap { JSONFields(written)[$0] }
        let others: [JSONValue.Field] = written.filter { field in
            field.value.elements.contains { $0 != .string("serfHealth") } && !kept.contains(field.value)
                && !known.contains { $0.asciiLowercased == field.name.asciiLowercased }
        }
        for (name, field) in self.named(others) {
            guard let meant = known.first(where: { Spelling.distance(name, $0.asciiLowercased) <= 2 }) else { continue }
            throw self.error(field, meant: meant)
        }
    }

    /// For the definition of a check. It passes if it has a target.
    public static func refuse(inCheck json: JSONValue) throws(JSONError) {
        guard case .object(let written) = json else { return }
        let fields = JSONFields(written, snake: true)
        let empty: [JSONValue?] = [nil, .string(""), .array([])]
        if (self.targets + ["ScriptArgs"]).contains(where: { !empty.contains(fields[$0]) }) { return }
        for (name, field) in self.named(written) where !field.value.isUnset {
            guard
                let meant = self.synonyms[name]
                    ?? self.targets.first(where: { Spelling.distance(name, $0.lowercased()) == 1 })
            else { continue }
            throw self.error(field, meant: meant)
        }
    }

    /// The fields by their letters and digits in lower case.
    private static func named(_ fields: [JSONValue.Field]) -> [(name: String, field: JSONValue.Field)] {
        fields.filter { $0.name.utf8.count <= 64 }.map {
            ($0.name.lowercased().filter { $0.isLetter || $0.isNumber }, $0)
        }
    }

    private static func hasContent(_ value: JSONValue?) -> Bool {
        guard let value, case .object = value.elements.first ?? value else { return false }
        return !value.isUnset
    }

    private static func error(_ field: JSONValue.Field, meant: String) -> JSONError {
        JSONError("json: unknown field \"\(field.name)\": did you mean \(meant)? The check would be dropped")
    }
}
