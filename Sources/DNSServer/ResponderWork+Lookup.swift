import AccessPolicy
import Registry
import Units

// The queries to the registry.

extension ResponderWork {
    func lookup(node name: String) -> Node? { self.seen(self.registry.node(named: name).value) }

    /// Without the rows that the asker may not see.
    func seen<Rows: AccessFiltered>(_ rows: Rows) -> Rows {
        if self.asker.caller.isUnlimited { return rows }
        var rows = rows
        if rows.removeHidden(from: self.asker.caller) { self.asker.hidden?.note() }
        return rows
    }

    /// The proxies or gateways of a service. They have names of their own, so the right for the service is needed, too.
    func seen(_ endpoints: [ServiceHealth], of service: String) -> [ServiceHealth] {
        if self.asker.caller.permits(.read(.service, service)) { return self.seen(endpoints) }
        if !endpoints.isEmpty { self.asker.hidden?.note() }
        return []
    }

    /// All instances with their node and the checks of both, in the registry's order. Empty if the service is unknown.
    func lookup(service name: String) -> [ServiceHealth] { self.seen(self.registry.health(ofService: name).value) }

    func lookup(nodesAt address: IPAddress) -> [Node] {
        self.seen(self.registry.allNodes().value).filter { IPAddress(unmapping: $0.address) == address }
    }

    /// The names of the services that have an instance with this address of its own.
    func lookup(servicesAt address: IPAddress) -> [String] {
        let found = self.registry.services { instance in
            let own = instance.service.address
            return !own.isEmpty && IPAddress(unmapping: own) == address && self.seen(Optional(instance)) != nil
        }
        return found.value.map(\.name)
    }
}
