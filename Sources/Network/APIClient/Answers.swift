// The answers that more than one command or module reads. Properties have the API's names.

/// `/v1/agent/self`
public struct AgentSelf: Decodable, Sendable {
    public struct Settings: Decodable, Sendable {
        public var NodeName: String
        public var Datacenter: String
        public var Version: String?
    }

    public struct XDS: Decodable, Sendable {
        public struct Ports: Decodable, Sendable {
            public var Plaintext: Int?
            public var TLS: Int?
        }
        public var Ports: Ports?
    }

    public var Config: Settings
    public var Stats: [String: [String: String]]?
    public var xDS: XDS?
}

/// `/v1/operator/raft/configuration`
public struct RaftPeers: Decodable, Sendable {
    public struct Server: Decodable, Sendable {
        public var ID: String
        public var Node: String
        public var Address: String
        public var Leader: Bool
        public var Voter: Bool
        public var ProtocolVersion: String?
        public var LastIndex: UInt64?
        /// Only present while there is no leader.
        public var LastContact: String?
    }

    public var Servers: [Server]
}

/// `/v1/connect/intentions/check`
public struct IntentionVerdict: Decodable, Sendable {
    public var Allowed: Bool
    /// Only with `explain`, and from servers that know it.
    public var Reason: String?
}

/// `/v1/connect/ca/roots` and `/v1/agent/connect/ca/roots`
public struct AgentRoots: Decodable, Sendable {
    public struct Root: Decodable, Sendable {
        public var ID: String
        public var Name: String
        public var NotAfter: String
        public var Active: Bool
        public var RootCert: String
    }

    public var TrustDomain: String
    public var Roots: [Root]
}
