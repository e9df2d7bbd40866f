import AccessPolicy
import ClusterAPI
import Protocol
import Units

extension AgentCore {
    /// Deregisters an instance for a user at another node. The answer comes when the disk has the change.
    public mutating func obey(_ order: RemovalOrder, token: UInt64, at now: Instant) -> [AgentDirective] {
        guard self.isRunning else { return [.answer(token: token, AgentCore.ended)] }
        let writer = LocalWriter(isLimited: true) { question in
            question == .write(.service, order.service)
                ? nil : AccessRefusal("its id or its sidecar belongs to another service: deregister it at its agent")
        }
        self.writes.pending.append(
            Request(what: .removeService(order.id), token: token, waitsForCatalog: false, writer: writer, order: order))
        return self.settle(at: now)
    }

    func demandRemovable(_ order: RemovalOrder, at now: Instant) throws(LocalAgentError) {
        guard let service = self.rows.services[ByteKey(order.id)], service.row.name == order.service else { return }
        let place: String? = self.servicePlaces[ByteKey(service.parent.isEmpty ? order.id : service.parent)]
        // The next reload also replaces a registration over the API.
        if service.configured || place != nil && service.parent.isEmpty {
            throw .invalid(
                "it is defined in \(place ?? "the agent's configuration"). Delete it there, and run serai reload on that node"
            )
        }
        if let time = service.registeredAt, now.since(time).rawValue < order.age ?? 0 {
            throw .invalid("it was registered again after its removal")
        }
    }
}
