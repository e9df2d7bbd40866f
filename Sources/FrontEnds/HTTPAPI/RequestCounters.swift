import Synchronization

/// Counts the answered requests of each part of the API since the start, for `/v1/agent/metrics`.
public final class RequestCounters: Sendable {
    public enum Part: Int, Sendable, CaseIterable {
        case kv, txn, session, catalog, health, agent, status, `operator`, snapshot, other

        public var name: String {
            switch self {
            case .kv: "kv"
            case .txn: "txn"
            case .session: "session"
            case .catalog: "catalog"
            case .health: "health"
            case .agent: "agent"
            case .status: "status"
            case .operator: "operator"
            case .snapshot: "snapshot"
            case .other: "other"
            }
        }
    }

    public struct Count: Sendable, Equatable {
        public var reads: UInt64 = 0
        public var writes: UInt64 = 0
        /// The number of answers with a status of 400 or more.
        public var refused: UInt64 = 0

        public init(reads: UInt64 = 0, writes: UInt64 = 0, refused: UInt64 = 0) {
            self.reads = reads
            self.writes = writes
            self.refused = refused
        }
    }

    private let counts = Mutex([Count](repeating: Count(), count: Part.allCases.count))

    public func snapshot() -> [(part: Part, count: Count)] {
        let counts = self.counts.withLock { $0 }
        return Part.allCases.map { ($0, counts[$0.rawValue]) }
    }

    func note(_ part: Part, isWrite: Bool, status: Int) {
        self.counts.withLock { counts in
            if isWrite { counts[part.rawValue].writes += 1 } else { counts[part.rawValue].reads += 1 }
            if status >= 400 { counts[part.rawValue].refused += 1 }
        }
    }
}
