import JSON
import Terminal
import Units

/// The output of `serai acl` for people. It is Consul's, with the spaces behind a label without a value, because
/// scripts cut values out by column.
public struct AccessPage {
    var text = ""
    /// The column of the values.
    private let width: Int
    private let indent: String

    init(width: Int, indent: String = "") {
        self.width = width
        self.indent = indent
    }

    mutating func row(_ label: String, _ value: String) {
        self.text += self.indent + "\(label):".padded(to: self.width) + value.printable + "\n"
    }

    mutating func rows(_ object: AccessObject, _ labels: [String]) {
        for label in labels { self.row(label, object[label]) }
    }

    mutating func meta(_ object: AccessObject) {
        if object.fields["Hash"] != nil {
            let hash = (try? Base64.decode(object["Hash"])) ?? []
            self.row("Hash", hash.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined())
        }
        for (label, name) in [("Create Index", "CreateIndex"), ("Modify Index", "ModifyIndex")] {
            self.row(label, object.fields[name]?.integer.map(String.init) ?? "")
        }
    }

    mutating func block(_ title: String, _ lines: [String]) {
        if lines.isEmpty { return }
        self.text += self.indent + title + ":\n" + lines.map { "\(self.indent)   \($0.printable)\n" }.joined()
    }

    /// All that gives rights to a token or a role.
    private mutating func grants(_ object: AccessObject) {
        self.block("Policies", object.list("Policies").map { "\($0["ID"]) - \($0["Name"])" })
        self.block("Roles", object.list("Roles").map { "\($0["ID"]) - \($0["Name"])" })
        self.block(
            "Service Identities",
            object.list("ServiceIdentities").map { "\($0["ServiceName"]) (Datacenters: \(Self.datacenters($0)))" })
        self.block(
            "Node Identities",
            object.list("NodeIdentities").map { "\($0["NodeName"]) (Datacenter: \($0["Datacenter"]))" })
        self.block("Templated Policies", object.list("TemplatedPolicies").flatMap(Self.template))
    }

    private static func datacenters(_ object: AccessObject) -> String {
        let names = object.texts("Datacenters")
        return names.isEmpty ? "all" : names.joined(separator: ", ")
    }

    private static func template(_ object: AccessObject) -> [String] {
        let name = AccessObject(object.fields["TemplateVariables"] ?? .null)["name"]
        return [object["TemplateName"]] + (name.isEmpty ? [] : ["   Name: \(name)"])
            + ["   Datacenters: \(self.datacenters(object))"]
    }

    /// Converts the API's time to that of Go's program: `2026-12-20 10:57:33.95 +0000 UTC`. Other text stays as it is.
    public static func time(_ text: String) -> String {
        guard text.hasSuffix("Z"), text.contains("T") else { return text }
        return text.dropLast().replacing("T", with: " ") + " +0000 UTC"
    }
}

extension AccessPage {
    public static func token(_ token: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 18)
        if !token["Name"].isEmpty { page.row("Name", token["Name"]) }
        page.row("AccessorID", token["AccessorID"])
        // Lists of an old Consul have no secrets.
        if token.fields["SecretID"] != nil { page.row("SecretID", token["SecretID"]) }
        page.row("Description", token["Description"])
        page.row("Local", token.fields["Local"] == .bool(true) ? "true" : "false")
        if !token["AuthMethod"].isEmpty { page.row("Auth Method", token["AuthMethod"]) }
        page.row("Create Time", self.time(token["CreateTime"]))
        if !token["ExpirationTime"].isEmpty { page.row("Expiration Time", self.time(token["ExpirationTime"])) }
        if meta { page.meta(token) }
        page.grants(token)
        page.rules(of: token)
        return page.text
    }

    /// With `-expanded`, the agent adds the rules of everything above, and what decides where no rule does.
    private mutating func rules(of token: AccessObject) {
        for policy in token.list("ExpandedPolicies") {
            let rules = policy["Rules"]
            self.text += "Rules of \(policy["Name"]):\n" + rules + (rules.hasSuffix("\n") ? "" : "\n")
        }
        if token["AgentACLDefaultPolicy"].isEmpty { return }
        self.row("Default Policy", token["AgentACLDefaultPolicy"])
        self.row("Down Policy", token["AgentACLDownPolicy"])
        self.row("Resolved By", token["ResolvedByAgent"])
    }

    public static func tokens(_ tokens: [AccessObject], meta: Bool) -> String {
        tokens.map { self.token($0, meta: meta) }.joined(separator: "\n")
    }

    public static func policy(_ policy: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 14)
        page.rows(policy, ["ID", "Name", "Description"])
        page.row("Datacenters", policy.texts("Datacenters").joined(separator: ", "))
        if meta { page.meta(policy) }
        return page.text + "Rules:\n" + policy["Rules"]
    }

    public static func template(_ template: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 17)
        let name = template["TemplateName"]
        let hasName = template["Template"].contains(".Name")
        page.row("Name", name)
        if !template["Description"].isEmpty { page.row("Description", template["Description"]) }
        page.row("Input variables", hasName ? "name" : "none")
        page.row("Example usage", "")
        page.text +=
            "   \(Invocation.programName) acl token create -templated-policy \(name)"
            + (hasName ? " -var name:api" : "")
        if !meta { return page.text }
        return page.text + "\nSchema:\n" + template["Schema"] + "\nRaw Template:\n" + template["Template"]
    }

    public static func policies(_ policies: [AccessObject], meta: Bool) -> String {
        policies.map { policy in
            var page = AccessPage(width: 14, indent: "   ")
            page.rows(policy, ["ID", "Description"])
            page.row("Datacenters", policy.texts("Datacenters").joined(separator: ", "))
            if meta { page.meta(policy) }
            return policy["Name"] + ":\n" + page.text
        }.joined()
    }

    public static func role(_ role: AccessObject, meta: Bool) -> String {
        var page = AccessPage(width: 14)
        page.rows(role, ["ID", "Name", "Description"])
        if meta { page.meta(role) }
        page.grants(role)
        return page.text
    }

    public static func roles(_ roles: [AccessObject], meta: Bool) -> String {
        roles.map { role in
            var page = AccessPage(width: 14, indent: "   ")
            page.rows(role, ["ID", "Description"])
            if meta { page.meta(role) }
            page.grants(role)
            return role["Name"] + ":\n" + page.text
        }.joined()
    }
}
