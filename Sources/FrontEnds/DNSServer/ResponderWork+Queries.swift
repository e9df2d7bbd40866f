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
        self.dependsOnClient = prepared.dependsOnClient
        self.answer(prepared, timeToLive: prepared.timeToLive)
    }

    private func prepareQuery(_ name: String, isLocation: Bool) -> PreparedAnswer {
        // If the template can't be filled in, there is no answer.
        guard let stored = try? self.registry.preparedQuery(named: name) else { return PreparedAnswer(isThere: false) }
        let query = self.asker.server.map { stored.opened($0.tokenSecrets) } ?? stored
        var work = self
        if !query.token.isEmpty, let caller = self.asker.callers?.known(query.token) { work.asker.caller = caller }
        var instances = work.seen(self.registry.instances(for: query.service, seenBy: work.asker.caller)).value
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
        prepared.isSorted = !near.isEmpty
        prepared.dependsOnAgent = !wish.isEmpty
        prepared.dependsOnClient = dependsOnClient
        prepared.dependsOnToken = !query.token.isEmpty
        return prepared
    }
}
