import Units

/// A row with addresses that `translate_wan_addrs` replaces for readers in other datacenters.
public protocol WANAddressed {
    mutating func useWANAddresses()
}

extension WANAddressed {
    public func translated(if isWanted: Bool) -> Self {
        guard isWanted else { return self }
        var row: Self = self
        row.useWANAddresses()
        return row
    }
}

extension Node: WANAddressed {
    public var wanAddress: String? { self.taggedAddresses["wan"].flatMap { $0.isEmpty ? nil : $0 } }

    public mutating func useWANAddresses() { self.address = self.wanAddress ?? self.address }
}

extension ServiceInstance: WANAddressed {
    public var taggedWAN: TaggedServiceAddress? { self.taggedAddresses.first { $0.tag == "wan" } }

    public mutating func useWANAddresses() {
        guard let wan = self.taggedWAN else { return }
        if !wan.address.isEmpty { self.address = wan.address }
        if wan.port != 0 { self.port = wan.port }
    }
}

extension CatalogInstance: WANAddressed {
    public mutating func useWANAddresses() {
        self.node.useWANAddresses()
        self.service.useWANAddresses()
    }
}

extension ServiceHealth: WANAddressed {
    public mutating func useWANAddresses() {
        self.node.useWANAddresses()
        self.service.useWANAddresses()
    }
}
