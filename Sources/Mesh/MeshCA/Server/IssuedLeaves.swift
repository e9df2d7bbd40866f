import Certificates
import Units

/// The newest certificates that this server has signed, by service and node. They are only kept in memory, so that people see when
/// certificates end. After a restart, a server knows the next ones.
public struct IssuedLeaves: Sendable {
    public struct Leaf: Sendable, Equatable {
        public var node: String
        public var notBefore: UnixSeconds
        public var notAfter: UnixSeconds

        public init(node: String, notBefore: UnixSeconds, notAfter: UnixSeconds) {
            self.node = node
            self.notBefore = notBefore
            self.notAfter = notAfter
        }
    }

    private var leaves: [String: [String: Leaf]] = [:]
    private var count = 0
    private let most: Int

    /// - Parameter most: further ones are not kept until old ones have ended.
    public init(most: Int = 20_000) { self.most = most }

    public mutating func note(_ leaf: Leaf, of service: String, at now: UnixSeconds) {
        let service = service.asciiLowercased
        if self.leaves[service]?[leaf.node] == nil {
            if self.count >= self.most { self.forgetEnded(at: now) }
            if self.count >= self.most { return }
            self.count += 1
        }
        self.leaves[service, default: [:]][leaf.node] = leaf
    }

    private mutating func forgetEnded(at now: UnixSeconds) {
        self.leaves = self.leaves.mapValues { $0.filter { now < $0.value.notAfter } }.filter { !$0.value.isEmpty }
        self.count = self.leaves.values.reduce(0) { $0 + $1.count }
    }

    /// The leaves of a service, in order of the nodes.
    public func leaves(of service: String) -> [Leaf] {
        (self.leaves[service.asciiLowercased] ?? [:]).values.sorted { $0.node < $1.node }
    }
}
