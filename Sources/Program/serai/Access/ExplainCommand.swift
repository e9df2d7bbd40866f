import APIClient
import AccessPolicy
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLExplain: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain", abstract: "Shows which rule allows or refuses a request, and what would change that",
        discussion: """
            \(Invocation.programName) acl explain service:write api checks the token that the request carries, \
            \(Invocation.programName) acl explain -accessor 986193b5 key:read app/config another one. Resources are \
            \(AccessResource.allCases.map(\.name).joined(separator: ", ")).
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("accessor"), help: "AccessorID of the token to check, or a prefix of it.")
    var accessor: String?
    @Argument(
        help: .init(
            "The permission, as resource:access, and the name of the resource.", valueName: "permission and name"))
    var arguments: [String] = []

    func run() async throws {
        var question = try AccessRight.question(self.arguments)
        let client = try AccessClient(self.api)
        if let accessor, !accessor.isEmpty {
            question["AccessorID"] = try await client.id(.token, id: accessor)
        }
        let answer = try await client.ask(
            .POST, "/v1/internal/acl/explain", body: question, failing: "Error explaining \(self.arguments[0])")
        try client.show(answer) { AccessPage.explanation($0, of: self.arguments.joined(separator: " ")) }
    }
}

public enum AccessRight {
    /// Converts `service:write api` to the API's question.
    public static func question(_ arguments: [String]) throws -> AccessObject {
        let parts = (arguments.first ?? "").split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 2, arguments.count <= 2 else {
            throw CommandFailure(
                "Error! Ask for a permission and a name, as in \(Invocation.programName) acl explain service:write api")
        }
        guard let resource = AccessResource(name: parts[0]) else {
            let all = AccessResource.allCases.map(\.name)
            let help = Help.nearest(parts[0], of: all).map { "; did you mean \($0)?" }
            throw CommandFailure(
                "Error! There is no resource \"\(parts[0])\""
                    + (help ?? ". Resources are \(all.joined(separator: ", ")).")
            )
        }
        guard let access = AccessAction(name: parts[1]) else {
            throw CommandFailure("Error! \"\(parts[1])\" is not an access level: use read, list or write")
        }
        if resource.isSingle, arguments.count == 2 {
            throw CommandFailure("Error! \(resource.name) has no name: ask for \(arguments[0]) alone")
        }
        if !resource.isSingle, arguments.count == 1 {
            throw CommandFailure("Error! Missing the name of the \(resource.name), as in \(arguments[0]) api")
        }
        return AccessObject([
            "Resource": .string(resource.name), "Access": .string(access.name),
            "Segment": .string(arguments.count == 2 ? arguments[1] : ""),
        ])
    }
}

extension AccessPage {
    public static func explanation(_ answer: AccessObject, of question: String) -> String {
        let isAllowed = answer.fields["Allow"] == .bool(true)
        var lines = ["\(isAllowed ? "Allowed" : "Denied"): \(question)"]
        if !answer["Reason"].isEmpty { lines.append(answer["Reason"]) }
        let deciding = AccessObject(answer.fields["Deciding"] ?? .null)
        if !deciding["Rule"].isEmpty { lines += ["", "This rule decides:"] + self.rule(deciding) }
        let others = answer.list("Others")
        if !others.isEmpty { lines += ["", "Other rules that match:"] + others.flatMap(self.rule) }
        if !answer["Remedy"].isEmpty {
            lines += ["", "This rule would \(isAllowed ? "refuse" : "allow") it:", self.indented(answer["Remedy"])]
        }
        if answer["Remedy"].isEmpty, !deciding["Rule"].isEmpty {
            lines += ["", "No further rule would change this. Change the rule that decides."]
        }
        return lines.joined(separator: "\n")
    }

    /// The place of a rule, and the rule. Identities have names with a space, such as `service identity "web"`; policies
    /// can't.
    private static func rule(_ rule: AccessObject) -> [String] {
        let policy = rule["Policy"].contains(" ") ? rule["Policy"] : "policy \(rule["Policy"])"
        let role = rule["Role"].isEmpty ? "" : " of role \(rule["Role"])"
        return ["   in \(policy)\(role):", self.indented(rule["Rule"], by: "      ")]
    }

    private static func indented(_ text: String, by indent: String = "   ") -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { indent + $0 }.joined(separator: "\n")
    }
}
