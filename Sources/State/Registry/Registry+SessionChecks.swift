import JSON
import Protocol
import Units

// A check of the type `session` follows the sessions of one name on its node. It passes when such a session is created, and
// fails when one ends. consul-esm uses this in place of an agent (Consul's pull request 22227).
extension Registry {
    /// The feature level from which checks follow sessions, and get a new index when their instance moves.
    public static let followingChecksLevel: UInt32 = 7
    public static let sessionCheckType: String = "session"

    func checkCount(following name: String, on node: String, upTo limit: Int) -> Int {
        self.checksBySession.count == 0 ? 0 : self.checksBySession.count(in: sessionGroup(name, on: node), upTo: limit)
    }

    /// True if a new session may depend on this check although it is critical.
    func awaitsSession(_ check: HealthCheck) -> Bool {
        self.featureLevel >= Self.followingChecksLevel && check.followedSessions != nil
    }

    /// Call this when a session is created or ends. Its checks change at the end of the command.
    func noteSession(_ session: Session, isAlive: Bool, _ context: inout ApplyContext) {
        guard self.featureLevel >= Self.followingChecksLevel, self.checksBySession.count > 0 else { return }
        context.sessionEvents.append((session, isAlive))
    }

    /// A failed check ends the sessions that depend on it, and so on. Users choose the length of that chain, so this is a loop
    /// and no recursion.
    mutating func followSessions(_ context: inout ApplyContext) throws(CommandFailure) {
        var failed: Set<ByteKey> = []
        while let (session, isAlive) = context.sessionEvents.popLast() {
            // A refused command or transaction has undone its events.
            guard self.sessions.contains(ByteKey(session.id)) == isAlive else { continue }
            let group: ByteKey = sessionGroup(session.name, on: session.node)
            guard isAlive || failed.insert(group).inserted else { continue }
            var keys: [ByteKey] = []
            self.checksBySession.forEach(in: group) { keys.append($0) }
            for key in keys {
                // A backup may have a check without its node or service.
                guard var check = self.checks.get(key), self.nodes.contains(foldedKey(check.node)),
                    check.serviceID.isEmpty || self.services.contains(onNodeKey(check.node, check.serviceID))
                else { continue }
                // The id of a session releases its locks, so readers of the check don't get it.
                (check.status, check.output) =
                    isAlive ? (.passing, "The session is alive") : (.critical, "The session has ended")
                try self.ensureCheck(check, &context)
            }
        }
    }
}

private func sessionGroup(_ name: String, on node: String) -> ByteKey {
    ByteKey(checksPrefix(node).bytes + name.utf8)
}

extension HealthCheck {
    /// The check's group in `checksBySession`. Nil if it follows no session.
    var followedSessions: ByteKey? {
        guard !self.definitionJSON.isEmpty, self.type == Registry.sessionCheckType,
            case .object(let fields)? = try? JSONValue.parse(self.definitionJSON),
            case .string(let name)? = fields.last(where: { $0.name.asciiLowercased == "sessionname" })?.value
        else { return nil }
        return sessionGroup(name, on: self.node)
    }
}
