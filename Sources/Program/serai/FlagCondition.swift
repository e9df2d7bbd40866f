import Terminal

/// Flags of a command that have an effect only with, or only without, other flags. A flag without effect causes a warning.
public struct FlagCondition: Sendable {
    public let command: [String]
    public let flags: [String]
    /// One of these must be given, if there are any.
    public let needed: [String]
    /// Each of these takes the effect away.
    public let overriding: [String]
    /// Each of these gives the effect back.
    private let restoring: [String]
    /// True if the flags guard a write. The command fails instead of writing without them.
    public let isGuard: Bool

    private init(
        _ command: String, _ flags: String..., needs: [String] = [], yieldsTo: [String] = [], unless: [String] = [],
        isGuard: Bool = false
    ) {
        self.command = command.split(separator: " ").map(String.init)
        (self.flags, self.needed, self.overriding) = (flags, needs, yieldsTo)
        (self.restoring, self.isGuard) = (unless, isGuard)
    }

    public static let all: [FlagCondition] = [
        Self("acl templated-policy preview", "var", yieldsTo: ["file"]),
        Self("acl token read", "id", "accessor-id", yieldsTo: ["self"]),
        Self(
            "acl token update", "merge-policies", "merge-roles", "merge-service-identities", "merge-node-identities",
            yieldsTo: ["no-merge"]),
        Self("config delete", "modify-index", needs: ["cas"], isGuard: true),
        Self("config write", "modify-index", needs: ["cas"], isGuard: true),
        Self("intention create", "allow", "deny", "meta", yieldsTo: ["file"]),
        Self("kv delete", "modify-index", needs: ["cas"], isGuard: true),
        Self("kv get", "separator", needs: ["keys"]),
        Self("kv get", "base64", yieldsTo: ["keys"]),
        Self("kv get", "detailed", yieldsTo: ["keys"], unless: ["recurse"]),
        Self("kv get", "raw", yieldsTo: ["keys", "recurse", "detailed"]),
        Self("kv put", "modify-index", needs: ["cas"], isGuard: true),
        Self("kv put", "session", needs: ["acquire", "release"]),
        Self("lock", "timeout", yieldsTo: ["try"]),
        Self("login", "oidc-callback-listen-addr", needs: ["type"]),
        Self("maint", "service", needs: ["enable", "disable"]),
        Self("snapshot inspect", "kvdepth", "kvfilter", needs: ["kvdetails"]),
    ]

    /// - Parameter arguments: from `Arguments.normalised`, where only flags begin with two dashes.
    public static func warnings(for arguments: [String]) throws -> [String] {
        let given: Set<String> = Set(
            arguments.prefix { $0 != "--" }.filter { $0.hasPrefix("--") }.map {
                String($0.dropFirst(2).prefix { $0 != "=" })
            })
        return try self.all.filter { arguments.starts(with: $0.command) }.flatMap {
            (condition: FlagCondition) -> [String] in
            guard let breach = condition.breach(by: given) else { return [] }
            let flags: [String] = condition.flags.filter(given.contains)
            if condition.isGuard, let flag = flags.first { throw CommandFailure("Cannot specify -\(flag) \(breach)!") }
            return flags.map { "-\($0) has no effect \(breach)" }
        }
    }

    private func breach(by given: Set<String>) -> String? {
        if self.restoring.contains(where: given.contains) { return nil }
        if let other = self.overriding.first(where: given.contains) { return "beside -\(other)" }
        if self.needed.isEmpty || self.needed.contains(where: given.contains) { return nil }
        return "without -" + self.needed.joined(separator: " or -")
    }
}
