import ArgumentParser
import Files
import HCL
import JSON
import Terminal
import Units

/// What gives a token or a role its rights, by the names of the API's fields: policies, roles, identities, templates.
public struct GrantLists {
    public static let fields = [
        "Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies",
    ]

    public private(set) var lists: [String: [AccessObject]] = [:]

    var isEmpty: Bool { self.lists.values.allSatisfy(\.isEmpty) }

    public init() {}

    public mutating func add(_ field: String, _ items: [AccessObject]) { self.lists[field, default: []] += items }

    /// Writes these grants to a token or a role.
    /// - Parameter keeps: whether those that the object has in this field stay.
    public func apply(to object: inout AccessObject, keeps: (String) -> Bool) {
        for field in Self.fields {
            let new = self.lists[field] ?? []
            let old = keeps(field) ? object.list(field) : []
            let kept = old.filter { item in !new.contains { Self.isSame($0, item) } }
            // An empty list clears what the object has. Where it has none, there is nothing to say.
            if kept.isEmpty, new.isEmpty, object.fields[field] == nil { continue }
            object.fields[field] = .array((kept + new).map { JSONValue($0.fields) })
        }
    }

    /// True when a new grant takes the place of the old one. Links have an id or a name, or both.
    private static func isSame(_ new: AccessObject, _ old: AccessObject) -> Bool {
        if !new["TemplateName"].isEmpty {
            return new["TemplateName"] == old["TemplateName"]
                && new.fields["TemplateVariables"] == old.fields["TemplateVariables"]
        }
        if !new["NodeName"].isEmpty {
            return new["NodeName"] == old["NodeName"] && new["Datacenter"] == old["Datacenter"]
        }
        return ["ID", "Name", "ServiceName"].contains { !new[$0].isEmpty && new[$0] == old[$0] }
    }

    /// `SERVICE` or `SERVICE:DATACENTER,DATACENTER`.
    public static func serviceIdentity(_ text: String) throws -> AccessObject {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        let datacenters = parts.dropFirst().flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
        guard parts.count <= 2, !parts[0].isEmpty, !datacenters.contains("") else {
            throw CommandFailure(
                "Malformed -service-identity argument: \"\(text)\". Write SERVICE or SERVICE:DATACENTER,DATACENTER.")
        }
        var identity = AccessObject(["ServiceName": .string(String(parts[0]))])
        if !datacenters.isEmpty { identity.fields["Datacenters"] = .array(datacenters.map { .string(String($0)) }) }
        return identity
    }

    /// `NODE:DATACENTER`.
    public static func nodeIdentity(_ text: String) throws -> AccessObject {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, !parts.contains("") else {
            throw CommandFailure("Malformed -node-identity argument: \"\(text)\". Write NODE:DATACENTER.")
        }
        return AccessObject(["NodeName": .string(parts[0]), "Datacenter": .string(parts[1])])
    }
}

/// The flags of tokens and roles that give rights.
struct GrantOptions: ParsableArguments {
    @Option(name: .customLong("policy-id"), help: "ID of a policy, or its beginning; repeatable.")
    var policyIDs: [String] = []
    @Option(name: .customLong("policy-name"), help: "Name of a policy; repeatable.") var policyNames: [String] = []
    @Option(
        name: .customLong("service-identity"),
        help: "A service whose instances it may run: name or name:datacenter,datacenter; repeatable.")
    var services: [String] = []
    @Option(
        name: .customLong("node-identity"), help: "A node whose agent it may run: name:datacenter; repeatable.")
    var nodes: [String] = []
    @OptionGroup var template: TemplateOptions

    /// - Parameter varIsUsed: true if another flag names the template that `-var` belongs to.
    func grants(_ client: AccessClient, varIsUsed: Bool = false) async throws -> GrantLists {
        var grants = GrantLists()
        grants.add("Policies", try await client.links(.policy, ids: self.policyIDs, names: self.policyNames))
        grants.add("ServiceIdentities", try self.services.map(GrantLists.serviceIdentity))
        grants.add("NodeIdentities", try self.nodes.map(GrantLists.nodeIdentity))
        grants.add("TemplatedPolicies", try self.template.policies(varIsUsed: varIsUsed))
        return grants
    }
}

struct RoleOptions: ParsableArguments {
    @Option(name: .customLong("role-id"), help: "ID of a role, or its beginning; repeatable.") var ids: [String] = []
    @Option(name: .customLong("role-name"), help: "Name of a role; repeatable.") var names: [String] = []
}

/// The flags that name policies made from templates.
struct TemplateOptions: ParsableArguments {
    @Option(name: .customLong("templated-policy"), help: "A template, such as builtin/service.") var name: String?
    @Option(name: .customLong("var"), help: "A variable of the template: name:value.") var variables: [String] = []
    @Option(
        name: .customLong("templated-policy-file"),
        help: .init("A file of JSON or HCL with templates and variables; - is standard input.", valueName: "file"))
    var file: String?

    func policies(varIsUsed: Bool) throws -> [AccessObject] {
        if self.name == nil, !self.variables.isEmpty, !varIsUsed {
            throw CommandFailure("Cannot use -var without -templated-policy")
        }
        return try TemplateFile.policies(self.name, self.variables, file: self.file)
    }
}

public enum TemplateFile {
    /// The template with this name, and those of the file.
    static func policies(_ name: String?, _ variables: [String], file: String?) throws -> [AccessObject] {
        let named = try name.map { [try self.policy($0, variables: variables)] } ?? []
        return try named + (file.map(self.read) ?? [])
    }

    static func policy(_ name: String, variables: [String]) throws -> AccessObject {
        var policy = AccessObject(["TemplateName": .string(name)])
        if !variables.isEmpty { policy.fields["TemplateVariables"] = try self.variables(variables) }
        return policy
    }

    /// `name` is the only variable that templates have.
    public static func variables(_ pairs: [String]) throws -> JSONValue {
        guard let pair = pairs.first, pairs.count == 1, pair.lowercased().hasPrefix("name:"), pair.utf8.count > 5 else {
            throw CommandFailure("-var takes the template's only variable, once: -var name:VALUE")
        }
        return JSONValue(["name": .string(String(pair.dropFirst("name:".count)))])
    }

    static func read(_ path: String) throws -> [AccessObject] {
        let bytes: [UInt8]
        do throws(FileFailure) {
            bytes = try UserFiles.document(path)
        } catch {
            throw CommandFailure("Error reading the templated policies: \(error.text)")
        }
        return try self.policies(bytes, file: path == "-" ? "standard input" : path)
    }

    /// Reads blocks such as `TemplatedPolicy "builtin/service" { Name = "web" }`.
    public static func policies(_ bytes: [UInt8], file: String) throws -> [AccessObject] {
        let document: HCLValue
        do throws(HCLError) {
            document = try HCLDocument.parse(bytes, syntax: file.hasSuffix(".json") ? .json : .hcl, file: file)
        } catch {
            throw CommandFailure("Error reading the templated policies: \(error)")
        }
        let blocks = (document.fields ?? []).filter { $0.name.lowercased() == "templatedpolicy" }
        let found = try blocks.flatMap { self.items($0.value) }.flatMap { $0.fields ?? [] }.flatMap { template in
            try self.items(template.value).map { try self.policy(template.name, $0, file: file) }
        }
        if found.isEmpty {
            throw CommandFailure(
                "Error reading the templated policies: \(file) has no block TemplatedPolicy \"NAME\" { … }")
        }
        return found
    }

    private static func items(_ value: HCLValue) -> [HCLValue] {
        if case .list(let items) = value.content { items } else { [value] }
    }

    private static func policy(_ name: String, _ block: HCLValue, file: String) throws -> AccessObject {
        var policy = AccessObject(["TemplateName": .string(name)])
        for field in block.fields ?? [] {
            switch (field.name.lowercased(), field.value.content) {
            case ("name", .text(let text)):
                policy.fields["TemplateVariables"] = JSONValue(["name": .string(text)])
            case ("datacenters", .list(let items)):
                policy.fields["Datacenters"] = .array(
                    items.compactMap { if case .text(let text) = $0.content { .string(text) } else { nil } })
            default:
                throw CommandFailure(
                    "Error reading the templated policies: \(file):\(field.position): \(field.name) is not known here; "
                        + "a template has Name, a text, and Datacenters, a list")
            }
        }
        return policy
    }
}
