import AccessPolicy
import Registry
import Units

// The queries to the registry.

extension ResponderWork {
    func lookup(node name: String) -> Node? { self.seen(self.registry.node(named: name).value) }

    /// Returns the rows that the asker may see.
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

    func lookup(nodesAt address: IPAddress) -> [Node] { self.seen(self.registry.nodes(at: address)) }

    /// The names of the services that have an instance with this address of its own, in bytewise order.
    func lookup(servicesAt address: IPAddress) -> [String] {
        let names = Set(self.seen(self.registry.instances(at: address)).map { ByteKey(Array($0.service.name.utf8)) })
        return names.sorted().map { String(decoding: $0.bytes, as: UTF8.self) }
    }
}
