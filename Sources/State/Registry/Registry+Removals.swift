import Units

extension Registry {
    /// From this feature level on, the entry that removes a server also revokes it. So no snapshot falls between the two.
    public static let revokingRemovalsLevel: UInt32 = 7

    /// Applies a configuration change.
    public mutating func applyConfiguration(
        removing servers: [(id: NodeID, name: String)], at index: LogIndex, term: Term
    ) {
        if self.featureLevel >= Self.revokingRemovalsLevel {
            for server in servers { self.revoked.set(server.id.rawValue, RevokedNode(name: server.name)) }
        }
        self.applyEmpty(at: index, term: term)
    }
}
