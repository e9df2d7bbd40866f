import APIClient
import AccessPolicy
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLDryRun: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dry-run", abstract: "Shows which requests default_policy = \"deny\" would refuse",
        discussion: """
            All nodes count which permissions are used. This command checks which of those of the last day \
            the tokens grant. \
            -write creates a directory with policies, and a script that creates them and their tokens. They allow what was \
            used, and no more unless they say so. Read them before you run the script.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("since"),
        help: .init("Only permissions that were used in this time, such as 10m; at most 24h.", valueName: "time"))
    var since = "24h"
    @Option(
        name: .customLong("write"),
        help: .init("Write policies and a script into this new directory.", valueName: "directory"))
    var folder: String?
    @Flag(
        name: .customLong("anonymous"),
        help: """
            With -write: allow everything that came without a token to everybody, instead of making a token for each \
            client. Then no program must change before you close the cluster.
            """)
    var isForEverybody = false

    private static let failing = "Error reading the record of used permissions"

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, "/v1/internal/acl/dry-run", query: [("since", self.since)], failing: Self.failing)
        let found = DryRunAnswer(AccessObject(try AccessObject.parse(answer)))
        if let folder {
            let plan = ClosingPlan(
                found.refusals, isForEverybody: self.isForEverybody, taken: await self.policyNames(client))
            try plan.write(to: folder)
            if self.api.format != .json { Output.line(plan.summary(of: folder)) }
        } else if self.api.format != .json {
            Output.line(found.text(since: self.since))
        }
        if self.api.format == .json { Output.line(answer.text) }
        found.warnings.forEach(Output.error)
    }

    /// None while access control is off.
    private func policyNames(_ client: AccessClient) async -> Set<String> {
        guard let answer = try? await client.send(.GET, AccessKind.policy.listPath), answer.status == 200,
            let all = try? AccessObject.parse(answer).elements
        else { return [] }
        return Set(all.map { AccessObject($0)["Name"].lowercased() })
    }
}

/// The answer of `GET /v1/internal/acl/dry-run`.
public struct DryRunAnswer: Sendable {
    public struct Refusal: Sendable {
        public var use: AccessUse
        /// The token's name or description.
        public var label: String
        /// Services at the client's address, which probably send the requests.
        public var services: [String]
        public var count: UInt64
        public var last: String
    }

    public var refusals: [Refusal]
    private let rights: Int64
    public let warnings: [String]

    public init(_ answer: AccessObject) {
        self.refusals = answer.list("Refusals").compactMap { Refusal($0) }
        self.rights = answer.fields["Rights"]?.integer ?? 0
        var warnings: [String] = []
        func warn(_ names: [String], _ text: String) {
            if names.isEmpty { return }
            let shown = names.prefix(10).joined(separator: ", ") + (names.count > 10 ? ", …" : "")
            warnings.append("Warning: \(text): \(shown)")
        }
        warn(answer.texts("MissingServers"), "these servers did not respond, so what they have recorded is missing")
        warn(
            answer.texts("SilentNodes"),
            "these nodes have reported nothing in the last 10 minutes, so they may lack here (they are away, or acl.record_uses is off)"
        )
        if let lost = answer.fields["NotRecorded"]?.integer, lost > 0 {
            warnings.append("Warning: the record was full, so \(lost) uses of permissions are missing")
        }
        if answer.fields["CoversPeriod"] == .bool(false) {
            warnings.append(
                "Warning: a server has begun its record at \(answer["RecordedSince"].printable), so earlier uses may be missing"
            )
        }
        self.warnings = warnings
    }

    public func text(since: String) -> String {
        if self.refusals.isEmpty {
            return
                "default_policy = \"deny\" would refuse nothing of the last \(since) (\(self.rights) permissions in use)."
        }
        let rows = self.refusals.map { refusal in
            [
                refusal.who, "\(refusal.use.question.resource.name):\(refusal.use.question.action.name)",
                refusal.use.nameText, String(refusal.count), refusal.last,
            ]
        }
        return "default_policy = \"deny\" would refuse this of the last \(since), or leave it out of lists:\n\n"
            + Output.table([["Who", "Permission", "Name", "Uses", "Last"]] + rows)
            + "\n\n\(Invocation.programName) acl dry-run -write DIRECTORY writes policies and tokens that allow it."
    }
}

extension DryRunAnswer.Refusal {
    fileprivate init?(_ row: AccessObject) {
        func some(_ text: String) -> String? { text.isEmpty ? nil : text }
        guard let resource = AccessResource(name: row["Resource"]), let action = AccessAction(name: row["Access"])
        else {
            return nil
        }
        let name = ByteKey(row["Name"])
        let scope: AccessQuestion.Scope
        switch row["Match"] {
        case "": scope = .single
        case "name": scope = .named(name)
        case "prefix": scope = .beneath(name)
        case "any": scope = .any
        default: scope = .all
        }
        let user =
            some(row["AccessorID"]).map { AccessUser(accessor: $0) }
            ?? AccessUser(
                AccessUser.Interface(rawValue: row["Way"]) ?? .http, node: row["Node"], address: row["Address"])
        self.use = AccessUse(
            user, AccessQuestion(action, resource, scope), isJoined: row.fields["IsJoined"] == .bool(true))
        self.label = row["Description"]
        self.services = row.texts("Services").map(\.printable)
        self.count = UInt64(row.fields["Count"]?.integer ?? 0)
        self.last = row["Last"]
    }

    /// Who would be refused.
    public var who: String {
        let user = self.use.user
        if !user.accessor.isEmpty {
            return "token \(user.accessor.prefix(8))" + (self.label.isEmpty ? "" : " (\(self.label.printable))")
        }
        switch user.interface {
        case .dns: return "DNS on \(user.node)"
        case .proxy: return "proxies on \(user.node)"
        case .registration: return "services of \(user.node)"
        case .http:
            let place = user.address.isEmpty ? "programs on \(user.node)" : "\(user.address) at \(user.node)"
            return place + (self.services.isEmpty ? "" : " (\(self.services.joined(separator: ", "))?)")
        }
    }
}

extension AccessUse {
    fileprivate var nameText: String {
        switch self.question.scope {
        case .single: ""
        case .named(let name): name.description.printable
        case .beneath(let name): name.description.printable + "…"
        case .any: "any"
        case .all: "all"
        }
    }
}
