/// A datacenter as one server sees it. It contains no secret. Its JSON is the response of the API.
public struct DatacenterStatus: Sendable, Equatable, Codable {
    public enum State: String, Sendable, Codable {
        /// The server's own datacenter.
        case local
        /// The link is new, or has lost its last connection a moment ago. Requests wait.
        case connecting
        /// A server there has responded within the last seconds, and has a leader.
        case active
        /// Servers there respond, but none has a leader.
        case leaderless
        case failing
        /// Only a restored backup had this link. It carries nothing until an operator resumes it.
        case suspended
    }

    public struct Server: Sendable, Equatable, Codable {
        public var name: String
        /// A UUID.
        public var id: String
        /// `host:port`
        public var address: String
        /// The same port at its `advertise_addr_wan`. Nil if it has no other one.
        public var wanAddress: String?
        /// By the catalog of its datacenter. False while that can't be reached.
        public var isAlive: Bool

        public init(name: String, id: String, address: String, isAlive: Bool) {
            (self.name, self.id, self.address, self.isAlive) = (name, id, address, isAlive)
        }

        /// Other clusters try both, because either may be closed to them.
        public var addresses: [String] { [self.address] + (self.wanAddress.map { [$0] } ?? []) }

        private enum CodingKeys: String, CodingKey {
            case name = "Name", id = "ID", address = "Address", wanAddress = "WANAddress", isAlive = "Alive"
        }
    }

    public var name: String
    public var state: State
    public var isPrimary: Bool
    public var servers: [Server] = []
    /// The median of the last probes. Nil while no server there responds.
    public var roundTripMs: Double?
    /// The time since the last response. Nil if this process has had none.
    public var lastContactMs: UInt64?
    /// Why an address does not respond now; "" if all do. It may contain text from the other side.
    public var lastError: String = ""
    public var warnings: [String] = []
    /// Only in the own row, and only at a secondary or a replaced primary.
    public var copy: CopyStatus?

    public static let path: String = "/v1/operator/datacenters"

    /// Stands for a datacenter among the names of nodes. No certificate can have such a name.
    public static func nodeName(of datacenter: String) -> String { "datacenter:\(datacenter)" }

    public init(_ name: String, _ state: State, isPrimary: Bool) {
        (self.name, self.state, self.isPrimary) = (name, state, isPrimary)
    }

    private enum CodingKeys: String, CodingKey {
        case name = "Name", state = "State", isPrimary = "Primary", servers = "Servers"
        case roundTripMs = "RoundTripMs", lastContactMs = "LastContactMs", lastError = "LastError"
        case warnings = "Warnings", copy = "Copy"
    }
}

/// A new token with which a datacenter joins. Its JSON is the response of the API.
public struct DatacenterInvitation: Sendable, Codable {
    public var name: String
    /// It is secret.
    public var token: String
    /// As in RFC 3339.
    public var expires: String

    public init(name: String, token: String, expires: String) {
        (self.name, self.token, self.expires) = (name, token, expires)
    }

    private enum CodingKeys: String, CodingKey {
        case name = "Name", token = "Token", expires = "Expires"
    }
}
