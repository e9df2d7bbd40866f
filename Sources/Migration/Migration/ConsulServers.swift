/// The state of Consul's servers, by their places in the list of addresses. It decides where requests go.
public struct ConsulServers: Sendable {
    /// Requests stay with one server while it works, so that stale reads don't go back in time.
    public private(set) var order: [Int]
    /// The last leader that each server has named.
    private var leaders: [Int: String] = [:]

    public init(count: Int) { self.order = Array(0..<count) }

    public mutating func passOver(_ place: Int) { self.order = self.order.filter { $0 != place } + [place] }

    /// - Parameter leaders: the answers to one probe of all servers. A server that is silent or knows no leader is missing.
    /// - Returns: the servers at which requests may wait in vain, while another attempt would succeed.
    public mutating func note(leaders: [Int: String]) -> Set<Int> {
        if leaders.isEmpty { return [] }
        let failed: [Int] = self.order.filter { leaders[$0] == nil }
        for place in failed { self.passOver(place) }
        var left: Set<Int> = Set(failed)
        for (place, leader) in leaders {
            // A follower has forwarded its requests to the old leader, which may hang.
            if let old = self.leaders.updateValue(leader, forKey: place), old != leader { left.insert(place) }
        }
        return left
    }
}
