import PersistentMap
import Protocol
import Units

extension Registry {
    /// Clients of Consul search for these error texts.
    mutating func applySessionCreate(
        _ create: LogSessionCreate, _ context: inout ApplyContext
    ) throws(CommandFailure) -> String {
        let session = try Session(create, at: context.index)
        guard !session.id.isEmpty else { throw .invalid("Missing session ID") }
        guard !self.sessions.contains(ByteKey(session.id)) else {
            throw .invalid("Session \(quoted(session.id)) exists already")
        }
        guard self.nodes.contains(foldedKey(session.node)) else { throw .invalid("Missing node registration") }
        for id in session.nodeChecks + session.serviceChecks {
            guard let check = self.checks.get(checkKey(session.node, id)) else {
                throw .invalid("Missing check '\(id)' registration")
            }
            if check.status == .critical, !self.awaitsSession(check) {
                throw .invalid("Check '\(id)' is in critical state")
            }
        }
        self.loadSession(session)
        self.tableIndexes.sessions = context.index
        context.touch(.sessions, ByteKey(session.id))
        self.noteSession(session, isAlive: true, &context)
        return session.id
    }

    /// Releases or deletes the session's keys and starts their lock delay. This holds for an expired TTL, a critical
    /// check and an explicit destroy alike. An unknown session is no error.
    mutating func destroySession(_ id: String, _ context: inout ApplyContext) {
        guard let session = self.unloadSession(id) else { return }
        self.tableIndexes.sessions = context.index
        context.touch(.sessions, ByteKey(id))
        self.noteSession(session, isAlive: false, &context)

        var held: [ByteKey] = []
        self.heldKeys.forEach(prefix: heldPrefix(id)) { _, key in
            held.append(key)
            return true
        }
        self.dropDocuments(of: .session(id), &context)
        let delay = min(session.lockDelay, Self.longestLockDelay)
        for key in held {
            switch session.behavior {
            case .release: self.releaseKey(key, &context)
            case .delete: self.deleteKey(key, &context)
            }
            if delay > .zero {
                self.lockDelays.set(key, LockDelay(until: context.now &+ delay.rawValue))
            }
        }
    }

    /// - Parameter check: its `checkKey`.
    mutating func destroySessions(boundTo check: ByteKey, _ context: inout ApplyContext) {
        let ids = self.sessionIDs(self.sessionsByCheck, check)
        for id in ids { self.destroySession(id, &context) }
        invariant(
            ids.isEmpty || !self.sessionsByCheck.containsPrefix(check),
            "entry \(context.index) leaves some of the \(ids.count) sessions of a check")
    }

    mutating func destroySessions(on node: String, _ context: inout ApplyContext) {
        for id in self.sessionIDs(self.sessionsByNode, onNodePrefix(node)) { self.destroySession(id, &context) }
    }

    mutating func loadSession(_ session: Session) {
        _ = self.unloadSession(session.id)
        self.sessions.set(ByteKey(session.id), session)
        self.sessionsByNode.set(sessionOnNodeKey(session.node, session: session.id), session.id)
        for check in session.nodeChecks + session.serviceChecks {
            self.sessionsByCheck.set(sessionByCheckKey(session.node, check: check, session: session.id), session.id)
        }
    }

    /// Removes the row and its index entries.
    private mutating func unloadSession(_ id: String) -> Session? {
        guard let session = self.sessions.remove(ByteKey(id)) else { return nil }
        let indexed = self.sessionsByNode.remove(sessionOnNodeKey(session.node, session: id))
        invariant(indexed != nil, "the session of entry \(session.createIndex) is not among those of its node")
        for check in session.nodeChecks + session.serviceChecks {
            self.sessionsByCheck.remove(sessionByCheckKey(session.node, check: check, session: id))
        }
        return session
    }

    func sessionIDs(_ index: PersistentMap<ByteKey, String>, _ prefix: ByteKey) -> [String] {
        var ids: [String] = []
        index.forEach(prefix: prefix) { _, id in
            ids.append(id)
            return true
        }
        return ids
    }
}

// MARK: - Queries

extension Registry {
    /// `GET /v1/session/info/:id`.
    public func session(_ id: String) -> Answer<Session?> {
        Answer(
            value: self.sessions.get(ByteKey(id)), index: self.tableIndexes.sessions,
            watch: [WatchKey(table: .sessions, key: ByteKey(id))])
    }

    /// `GET /v1/session/list`, in order of the ids.
    public func allSessions() -> Answer<[Session]> {
        var sessions: [Session] = []
        sessions.reserveCapacity(self.sessions.count)
        self.sessions.forEach { _, session in sessions.append(session) }
        return Answer(value: sessions, index: self.tableIndexes.sessions, watch: [.all(.sessions)])
    }

    /// `GET /v1/session/node/:node`, in order of the ids.
    public func sessions(onNode node: String) -> Answer<[Session]> {
        let ids = self.sessionIDs(self.sessionsByNode, onNodePrefix(node))
        return Answer(
            value: ids.compactMap { self.sessions.indexed(ByteKey($0)) }, index: self.tableIndexes.sessions,
            watch: [.all(.sessions)])
    }

    /// Every session that has a TTL, in order of the ids. A new leader starts its expiry timers from them.
    public func forEachSessionWithTTL(_ body: (_ id: String, _ ttl: Nanoseconds) -> Void) {
        self.sessions.forEach { _, session in
            if session.ttl > .zero { body(session.id, session.ttl) }
        }
    }

    /// Nil when the session does not exist or has no TTL.
    public func sessionTTL(_ id: String) -> Nanoseconds? {
        guard let session = self.sessions.get(ByteKey(id)), session.ttl > .zero else { return nil }
        return session.ttl
    }
}
