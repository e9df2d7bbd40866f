/// The leader's answer about some time, for all who may read it. Times are seconds since 1970.
public struct CallSummary: Sendable, Codable {
    public struct Question: Sendable, Codable {
        /// How far it looks back. 0 asks only for `failing`.
        public var seconds: UInt64
        /// Leaves out the pairs in which this service has no part.
        public var service: String?

        public init(seconds: UInt64, about service: String? = nil) { (self.seconds, self.service) = (seconds, service) }
    }

    /// A proxy or a native service whose calls the record lacks.
    public struct Silence: Sendable, Codable, Equatable {
        public enum Reason: String, Sendable, Codable {
            case agent, proxy, unnamed, native

            public var text: String {
                switch self {
                case .agent: "no agent reports for its node"
                case .proxy: "it does not report to its agent"
                case .unnamed: "its Envoy runs no Wasm filter, and so names no callers"
                case .native: "it has no proxy"
                }
            }
        }

        public var id: String
        public var node: String
        /// Those that it stands for, in lower case.
        public var services: [String]
        public var reason: Reason

        public init(id: String, node: String, services: [String], reason: Reason) {
            (self.id, self.node, self.services, self.reason) = (id, node, services, reason)
        }
    }

    public var now: UInt64
    /// Where the counts begin: at or before the time that was asked for.
    public var start: UInt64
    /// When the record began, or the oldest time that it still has.
    public var began: UInt64
    /// With the gaps.
    public var calls: CallTable = .init()
    /// See `CallsUnderWay.open`.
    public var open: CallTable = .init()
    public var silent: [Silence] = []
    public var failing: [FailingCalls] = []
    /// False if no leader has answered. The latest calls are missing then, and nothing is known of the present.
    public var isCurrent: Bool = true

    public init(now: UInt64, began: UInt64) { (self.now, self.start, self.began) = (now, now, began) }
}
