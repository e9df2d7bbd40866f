import Certificates
import ClusterAPI
import Units

/// The newest certificates that this server has signed, by service and node. They are only kept in memory, so that people see when
/// certificates end. After a restart, a server knows the next ones.
public struct IssuedLeaves: Sendable {
    public struct Leaf: Sendable, Equatable {
        public var node: String
        public var notBefore: UnixSeconds
        public var notAfter: UnixSeconds
        public var rootID: String

        public init(node: String, notBefore: UnixSeconds, notAfter: UnixSeconds, rootID: String = "") {
            self.rootID = rootID
            self.node = node
            self.notBefore = notBefore
            self.notAfter = notAfter
        }
    }

    private struct Holder: Hashable {
        var service: String
        var node: String
    }

    private var leaves: RecentTable<Holder, (service: String, leaf: Leaf)>

    /// - Parameter newest: at least so many are kept, and at most twice as many. The oldest give way.
    public init(newest: Int = 20_000) { self.leaves = RecentTable(limit: 2 * newest) }

    var isEmpty: Bool { self.leaves.values.isEmpty }

    public mutating func note(_ leaf: Leaf, of service: String) {
        let service: String = service.asciiLowercased
        self.leaves[Holder(service: service, node: leaf.node)] = (service, leaf)
    }

    /// A leaf stays for a day after its end, so that people see which one was not renewed.
    public mutating func forgetEnded(at now: UnixSeconds) {
        self.leaves.removeAll { $0.leaf.notAfter.adding(seconds: 24 * UnixSeconds.hour) <= now }
    }

    /// The services whose newest leaf is under this root, by node. All names are in lower case.
    public func services(under rootID: String) -> [String: [String]] {
        Dictionary(grouping: self.leaves.values.filter { $0.leaf.rootID == rootID }, by: \.leaf.node.asciiLowercased)
            .mapValues { $0.map(\.service) }
    }

    /// The leaves of a service, in order of the nodes.
    public func leaves(of service: String) -> [Leaf] {
        let service: String = service.asciiLowercased
        return self.leaves.values.filter { $0.service == service }.map(\.leaf).sorted { $0.node < $1.node }
    }
}
