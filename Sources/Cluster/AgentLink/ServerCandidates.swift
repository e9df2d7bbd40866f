/// The servers' addresses that an agent knows, in the order for the next search.
public struct ServerCandidates: Sendable {
    /// Configured or joined addresses. They stay, whatever the cluster reports.
    private var given: Set<String>
    /// The addresses that only a search has found.
    private var found: Set<String> = []
    public private(set) var addresses: [String]
    private static let limit = 64

    public init(given: [String]) {
        self.given = Set(given)
        self.addresses = given
    }

    public mutating func give(_ address: String) {
        self.given.insert(address)
        self.found.remove(address)
        self.append([address])
    }

    /// Replaces the addresses that the cluster reported earlier with its current servers. Old addresses would delay
    /// every search, and finally leave no space for new ones.
    public mutating func learn(_ servers: [String]) {
        if servers.isEmpty { return }
        self.addresses.removeAll { !self.given.contains($0) && !servers.contains($0) }
        self.found = []
        self.append(servers)
    }

    /// Replaces the addresses of the last search. They stay until the cluster reports its servers.
    public mutating func find(_ servers: [String]) {
        self.addresses.removeAll { self.found.contains($0) && !servers.contains($0) }
        self.found = Set(servers.filter { self.found.contains($0) || !self.addresses.contains($0) })
        self.append(servers)
    }

    private mutating func append(_ servers: [String]) {
        for address in servers where !self.addresses.contains(address) && self.addresses.count < Self.limit {
            self.addresses.append(address)
        }
    }

    /// Moves an address to the end after an attempt, so that the next search begins with another one.
    public mutating func asked(_ address: String) {
        guard let position = self.addresses.firstIndex(of: address) else { return }
        self.addresses.append(self.addresses.remove(at: position))
    }
}
