import AccessPolicy
import CallRecord

/// What a server measures when it is asked. It needs `operator:read`.
public struct Examination: Sendable, Equatable, Codable {
    /// The links to each other server.
    public var links: [LinkFacts] = []
    /// The fastest of a few syncs of a small file. Nil if none could be made.
    public var fastestSync: UInt64?
    /// Why that file could not be written or synced.
    public var diskFailure: String?
    /// The share of the time in which the process did not run although it had work, in percent.
    public var stalled: Int = 0
    /// The machine's load average of the last minute, for each processor.
    public var load: Int?
    /// The names of the client agents that have renewed their lease here in the last 5 s.
    public var leases: [String] = []
    /// How far the clocks of these agents are ahead of this server's.
    public var clocks: [String: Int64] = [:]
    /// The troubles of this server and its agents, by name.
    public var troubles: [String: [Trouble]] = [:]
    /// Nil while the server may not show its state, or if reading it took too long.
    public var catalog: CatalogFacts?
    public var remarks: Remarks = .init()
    /// Only the leader knows them.
    public var failingCalls: [FailingCalls]?

    /// A sync that takes so long is slow.
    public static let slowSync: UInt64 = 50
    /// A process that stands still so much is starved.
    public static let starved: Int = 60

    public init() {}

    /// The examination without what it tells of services that the caller may not read.
    public func seen(by caller: Caller) -> Examination {
        var seen: Examination = self
        seen.troubles = self.troubles.mapValues { $0.seen(by: caller) }
        seen.failingCalls = self.failingCalls?.seen(by: caller)
        seen.catalog?.hideRules(from: caller)
        seen.catalog?.deadRoutes.removeAll { !$0.isVisible(to: caller) }
        seen.catalog?.permissive.removeAll { $0 != "*" && !caller.permits(.read(.service, $0)) }
        return seen
    }
}

/// The result of some calls, one after another, from one server to another.
public struct LinkFacts: Sendable, Equatable, Codable {
    /// The id of the called server.
    public var to: String
    public var answered: Int = 0
    public var fastest: UInt64 = 0
    /// The packets that TCP had to send again meanwhile.
    public var lostPackets: Int = 0
    /// The calls that took 200 ms longer than the fastest. TCP waits at least so long before it sends a lost packet again.
    public var pauses: Int?
    /// How often the connection broke between two answers.
    public var breaks: Int = 0
    public var failure: CallFailure?
    /// True if the other server has made a call to this one meanwhile.
    public var callsBack: Bool = false
    /// Nothing reads these two, but 0.6.0 can't decode the facts without them.
    private var knowsLeader: Bool = false
    private var isOld: Bool = false
    public var standing: ServerStatus?
    /// How far its clock is ahead, at least.
    public var clock: Int64?

    public init(to: String) { self.to = to }
}

/// A server's answer to the node that the user has asked.
public struct ServerAnswer: Sendable, Equatable, Codable {
    public var standing: ServerStatus
    /// Nil unless the server has found that the token has the right.
    public var examination: Examination?
    /// True if the token may read all services.
    public var seesServices: Bool = false
    /// Why the server refuses the token. Nil if it can't tell.
    public var refusal: String?

    public init(_ standing: ServerStatus, _ examination: Examination? = nil) {
        self.standing = standing
        self.examination = examination
    }
}

/// Everything that the asked node has found out.
public struct Observations: Sendable {
    public enum Outcome: Sendable, Equatable {
        case answered(ServerAnswer)
        case failed(CallFailure)
    }

    /// The name of the asked node.
    public var node: String
    /// The asked node's own troubles. Nil if it could not check the token itself.
    public var troubles: [Trouble]?
    /// The outcomes, by the address of each server that the node knows. A server has asked itself, too.
    public var outcomes: [String: Outcome] = [:]
    /// A node that is out of the cluster reaches nobody, so this replaces all other findings.
    public var exclusion: Finding?

    public init(node: String) { self.node = node }

    /// The answers, in the order of the addresses.
    public var answers: [ServerAnswer] {
        self.outcomes.sorted { $0.key < $1.key }.compactMap { if case .answered(let it) = $0.value { it } else { nil } }
    }
}
