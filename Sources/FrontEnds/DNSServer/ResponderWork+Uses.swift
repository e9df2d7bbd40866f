import AccessPolicy
import ClusterAPI
import MeshPolicy
import PreparedQueries
import Registry
import Units

extension ResponderWork {
    /// Records the rights that the question has used. Questions for names that do not exist use none.
    func noteUses(of target: DNSTarget) {
        guard !self.answers.isEmpty, let uses = self.asker.callers?.uses else { return }
        for question in self.questions(about: target) {
            uses.note(question, by: self.asker.caller, .dns, at: self.asker.agent)
        }
    }

    /// What the answer shows. Instances may be on any node.
    private func questions(about target: DNSTarget) -> [AccessQuestion] {
        let everyNode = AccessQuestion(.read, .node, .all)
        let imported: [AccessQuestion]? = self.peer == nil ? nil : self.place?.homeCaller.importUses
        if let imported, target.topic != nil { return imported }
        switch target {
        case .node(let name): return [.read(.node, name)]
        case .apex: return [.read(.service, "consul"), everyNode]
        case .service(let name, _, _): return [.read(.service, name), everyNode]
        case .connect(let name):
            let proxies = Set(self.registry.meshEndpoints(of: name).value.map(\.service.name))
            return [everyNode, .read(.service, name)] + proxies.map { .read(.service, $0) }
        case .ingress(let name):
            let gateways = Set(self.registry.health(ofGatewaysTo: name).value.map(\.service.name))
            return [everyNode, .read(.service, name)] + gateways.map { .read(.service, $0) }
        case .virtual(let name, _): return [.read(.service, name)]
        case .query(let name):
            // A query with a token of its own needs no right of the asker.
            guard let query = try? self.registry.preparedQuery(named: name), query.token.isEmpty else { return [] }
            return imported ?? [.read(.service, query.service.name), everyNode]
        case .address, .emptyNonTerminal, .unknown: return []
        }
    }
}
