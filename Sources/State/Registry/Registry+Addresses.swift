import Units

// Finds nodes and instances by their IP address, for reverse lookups in DNS.
extension Registry {
    /// The nodes at an address, in order of the names.
    public func nodes(at address: IPAddress) -> [Node] {
        var found: [Node] = []
        self.nodesByAddress.forEach(in: ByteKey(address.bytes)) { key in
            if let node = self.nodes.get(key) { found.append(node) }
        }
        return found
    }

    /// The instances that have this address themselves, not only through their node.
    public func instances(at address: IPAddress) -> [CatalogInstance] {
        var found: [CatalogInstance] = []
        self.servicesByAddress.forEach(in: ByteKey(address.bytes)) { key in
            guard let service = self.services.get(key), let node = self.nodes.get(foldedKey(service.node)) else {
                return
            }
            found.append(CatalogInstance(node: node, service: service))
        }
        return found
    }
}

extension GroupIndex {
    /// Moves a row between addresses. Nil stands for no row. Host names are in no group.
    mutating func move(_ row: ByteKey, fromAddress earlier: String?, to later: String?) {
        if earlier == later { return }
        if let address = earlier.flatMap(IPAddress.init(unmapping:)) { self.remove(row, from: ByteKey(address.bytes)) }
        if let address = later.flatMap(IPAddress.init(unmapping:)) { self.insert(row, into: ByteKey(address.bytes)) }
    }
}
