import Protocol

/// The cluster's key and its replacement, as the leader sees them. It contains no secret. Its JSON is the answer of the API.
public struct KeyStatus: Sendable, Equatable, Codable {
    public enum Step: String, Sendable, Codable {
        /// No replacement is under way.
        case none
        /// See `KeyStep`.
        case prepared, sharing, issuing, switching
        /// Servers forget the old CA, and close the connections under it.
        case retiring
    }

    /// A node that has not taken the step yet.
    public struct Wait: Sendable, Equatable, Codable {
        public var node: String
        public var isServer: Bool
        /// Follows the node's name in a sentence.
        public var reason: String
        /// True if waiting alone won't help.
        public var isMissing: Bool
        /// Not nil if the step waits for a linked datacenter.
        public var datacenter: String? {
            let prefix: String = DatacenterStatus.nodeName(of: "")
            return self.node.hasPrefix(prefix) ? String(self.node.dropFirst(prefix.count)) : nil
        }

        public init(_ node: String, isServer: Bool, _ reason: String, isMissing: Bool = false) {
            (self.node, self.isServer, self.reason, self.isMissing) = (node, isServer, reason, isMissing)
        }

        private enum CodingKeys: String, CodingKey {
            case node = "Node", isServer = "Server", reason = "Reason", isMissing = "Missing"
        }
    }

    /// The number of the key in use. The first key of a cluster has 1.
    public var number: UInt32 = 0
    /// When that key was made, as in RFC 3339.
    public var created = ""
    /// The SHA-256 of its CA's public key, in hexadecimal.
    public var pin = ""
    public var step = Step.none
    /// The number of the key that is in use when the replacement has ended.
    public var finalNumber: UInt32 = 0
    /// Servers first, then by name.
    public var waiting: [Wait] = []
    /// The nodes that this leader does not wait for.
    public var without: [String] = []
    /// Why the leader itself can't go on; "" if it can.
    public var problem = ""

    public init() {}

    public static let path = "/v1/operator/cluster-key"

    private enum CodingKeys: String, CodingKey {
        case number = "Number", created = "Created", pin = "Pin", step = "Step", finalNumber = "FinalNumber"
        case waiting = "Waiting", without = "Without", problem = "Problem"
    }
}

/// What a server offers for the replacement of the cluster's key.
public protocol KeyAPI: Sendable {
    /// Passes the order to the leader, which begins or continues the replacement. The same order may be given again.
    /// An empty one changes nothing.
    func keyStatus(after order: PeerKeyOrder) async throws(ClusterError) -> KeyStatus
}
