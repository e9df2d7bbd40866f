import AccessPolicy

/// What a server measures when it is asked. It needs `operator:read`.
package struct Examination: Sendable, Equatable, Codable {
    /// To each other server.
    package var links: [LinkFacts] = []
    /// The fastest of a few syncs of a small file. Nil if none could be made.
    package var fastestSync: UInt64?
    /// Why that file could not be written or synced.
    package var diskFailure: String?
    /// The share of the time in which the process did not run although it had work, in percent.
    package var stalled: Int = 0
    /// The machine's load average of the last minute, for each processor.
    package var load: Int?
    /// The names of the client agents that have renewed their lease here in the last 5 s.
    package var leases: [String] = []
    /// How far the clocks of these agents are ahead of this server's.
    package var clocks: [String: Int64] = [:]
    /// Of this server and its agents, by name.
    package var troubles: [String: [Trouble]] = [:]
    /// Nil while the server may not show its state, or if reading it took too long.
    package var catalog: CatalogFacts?
    package var remarks: Remarks = Remarks()

    /// A sync that takes so long is slow.
    package static let slowSync: UInt64 = 50
    /// A process that stands still so much is starved.
    package static let starved: Int = 60

    package init() {}

    /// Without what it tells of services that the caller may not read.
    package func seen(by caller: Caller) -> Examination {
        var seen: Examination = self
        seen.troubles = self.troubles.mapValues { $0.seen(by: caller) }
        seen.catalog?.deadRoutes.removeAll { !$0.isVisible(to: caller) }
        return seen
    }
}

/// The result of some calls, one after another, from one server to another.
package struct LinkFacts: Sendable, Equatable, Codable {
    /// The id of the called server.
    package var to: String
    package var answered: Int = 0
    package var fastest: UInt64 = 0
    /// The packets that TCP had to send again meanwhile.
    package var lostPackets: Int = 0
    /// The calls that took 200 ms longer than the fastest. TCP waits at least so long before it sends a lost packet again.
    package var pauses: Int?
    /// How often the connection broke between two answers.
    package var breaks: Int = 0
    package var failure: CallFailure?
    /// True if the other server has made a call to this one meanwhile.
    package var callsBack: Bool = false
    /// True if the other server says that it has a leader. All versions do.
    package var knowsLeader: Bool = false
    /// True if its version does not know the doctor.
    package var isOld: Bool = false
    package var standing: ServerStanding?
    /// How far its clock is ahead, at least.
    package var clock: Int64?

    package init(to: String) { self.to = to }
}

/// A server's answer to the node that the user has asked.
package struct ServerAnswer: Sendable, Equatable, Codable {
    package var standing: ServerStanding
    /// Nil unless the server has found that the token has the right.
    package var examination: Examination?
    /// True if the token may read all services.
    package var seesServices: Bool = false
    /// Why the server refuses the token. Nil if it can't tell.
    package var refusal: String?

    package init(_ standing: ServerStanding, _ examination: Examination? = nil) {
        self.standing = standing
        self.examination = examination
    }
}

/// All that the asked node has found out.
package struct Observations: Sendable {
    package enum Outcome: Sendable, Equatable {
        case answered(ServerAnswer)
        /// The server runs, but its version does not know the question.
        case tooOld(knowsLeader: Bool)
        case failed(CallFailure)
    }

    /// The name of the asked node.
    package var node: String
    /// Its own troubles. Nil if it could not check the token itself.
    package var troubles: [Trouble]?
    /// By the address of each server that it knows. A server has asked itself, too.
    package var outcomes: [String: Outcome] = [:]

    package init(node: String) { self.node = node }

    /// In the order of the addresses.
    package var answers: [ServerAnswer] {
        self.outcomes.sorted { $0.key < $1.key }.compactMap { if case .answered(let it) = $0.value { it } else { nil } }
    }
}
