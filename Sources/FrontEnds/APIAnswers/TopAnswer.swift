/// `/v1/agent/top`: what costs a node most at the moment. Each list begins with its costliest row.
public struct TopAnswer: Codable, Sendable {
    /// `CPU`, `Requests`, `Bytes` and `Refused` are per second.
    public struct Row: Codable, Sendable {
        /// The accessor of a token, a node, an address, or a route.
        public var Name: String = ""
        public var Description: String = ""
        /// 1 is a whole processor.
        public var CPU: Double = 0
        public var Requests: Double = 0
        public var Bytes: Double = 0
        public var Refused: Double = 0
        /// The requests that are not answered yet. A route has none.
        public var Open: Int?
        /// The bytes of large requests and of unread responses. A route has none.
        public var Memory: Int?
        /// The limit that a caller has just met; "" for none.
        public var SlowedBy: String = ""

        public init() {}
    }

    public var Node: String
    public var Tokens: [Row] = []
    public var Nodes: [Row] = []
    public var Routes: [Row] = []

    public init(node: String) { self.Node = node }
}
