import AccessPolicy
import Authentication
import ClusterAPI
import DNSCodec
import PreparedQueries
import Registry
import Units

extension ResponderWork {
    /// - Parameter name: the name or id of a query, or a name that matches a template. In lower case.
    mutating func answerQuery(_ name: String) {
        let isLocation = self.question.type == .srv
        let prepared = self.prepared(.query(name: ByteKey(name), isLocation: isLocation)) {
            $0.prepareQuery(name, isLocation: isLocation)
        }
        if prepared.failsOver { return self.failOver(name, timeToLive: prepared.timeToLive) }
        self.dependsOnClient = prepared.dependsOnClient
        self.answer(prepared, timeToLive: prepared.timeToLive)
    }

    private mutating func failOver(_ name: String, timeToLive: UInt32) {
        guard let found = self.asker.far?.failovers[name] ?? self.asker.local?.found.failover else {
            guard self.asker.server != nil, let (query, caller) = self.query(named: name) else {
                return self.concludeUnknown()
            }
            return self.conclude(lacking: .failover(name, query.service, caller))
        }
        if found.isReduced { self.asker.hidden?.note() }
        if found.instances.isEmpty, found.isIncomplete { return self.conclude(lacking: nil) }
        self.place = found.place.map { ($0, self.asker.caller) }
        let prepared: PreparedAnswer = self.prepare(
            found.instances, isLocation: self.question.type == .srv, timeToLive: timeToLive)
        self.answer(prepared, timeToLive: timeToLive)
    }

    /// The query, and the caller whose rights count for it. Nil also if its template can't be filled in.
    private func query(named name: String) -> (PreparedQuery, Caller)? {
        if let local = self.asker.local, local.name == name {
            return local.found.query.map { ($0, local.found.caller) }
        }
        guard let stored = try? self.registry.preparedQuery(named: name) else { return nil }
        let query = self.asker.server.map { stored.opened($0.tokenSecrets) } ?? stored
        return (query, (query.token.isEmpty ? nil : self.asker.callers?.known(query.token)) ?? self.asker.caller)
    }

    private func prepareQuery(_ name: String, isLocation: Bool) -> PreparedAnswer {
        guard let (query, caller) = self.query(named: name) else { return PreparedAnswer(isThere: false) }
        var work = self
        work.asker.caller = caller
        let isLocal: Bool = query.service.peer.isEmpty
        var instances: [ServiceHealth] =
            isLocal ? work.seen(self.registry.instances(for: query.service, seenBy: work.asker.caller)).value : []
        var dependsOnClient = false
        let wish = query.near(agent: self.asker.agent) {
            dependsOnClient = true
            return IPAddress(bytes: self.asker.address).flatMap { work.lookup(nodesAt: $0).first?.name } ?? ""
        }
        let near = work.asker.caller.origin(near: wish)
        if !near.isEmpty {
            var order = self.order
            instances = self.registry.sorted(order.shuffle(instances), near: near)
        }
        let timeToLive =
            query.timeToLive.map { UInt32(clamping: $0.rawValue / 1_000_000_000) }
            ?? self.settings.timeToLive(ofService: query.service.name)
        var prepared = self.prepare(instances, isLocation: isLocation, timeToLive: timeToLive)
        prepared.timeToLive = timeToLive
        prepared.failsOver = !isLocal || instances.isEmpty && query.service.failover != PreparedQuery.Failover()
        prepared.isSorted = !near.isEmpty
        prepared.dependsOnAgent = !wish.isEmpty
        prepared.dependsOnClient = dependsOnClient
        prepared.dependsOnToken = !query.token.isEmpty
        return prepared
    }
}
