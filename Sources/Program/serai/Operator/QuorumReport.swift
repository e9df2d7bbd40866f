import FoundationEssentials
import JSON
import Units

/// The report for an operator when there is no leader: which servers can't be reached, since when, and what to do.
public struct QuorumReport {
    public struct Server {
        var name: String
        var address: String
        var isVoter: Bool
        /// The time since the responding server last had a connection to this one. Nil when unknown.
        var silence: Nanoseconds?

        public init(name: String, address: String, isVoter: Bool, silence: Nanoseconds?) {
            self.name = name
            self.address = address
            self.isVoter = isVoter
            self.silence = silence
        }
    }

    /// Connections that were lost within this time are ignored, because they may return immediately.
    private static let grace = Nanoseconds.seconds(1)

    private var servers: [Server]
    private var now: Date

    public init(_ servers: [Server], now: Date = Date()) {
        self.servers = servers
        self.now = now
    }

    public var text: String {
        let voters = self.servers.filter(\.isVoter)
        let lost = voters.filter { ($0.silence ?? .zero) >= Self.grace }
        let majority = voters.count / 2 + 1
        guard voters.count - lost.count < majority else {
            return
                "There is no leader at the moment. A quorum of the voters can be reached and elects one within seconds. "
                + "Try again."
        }
        let rows = lost.map { server -> String in
            let seconds = (server.silence ?? .zero).rawValue / 1_000_000_000
            let since = RFC3339.format(second: Int(self.now.timeIntervalSince1970) - Int(seconds))
            return "  \(server.name)  \(server.address)  since \(since) (\(GoDuration.format(.seconds(seconds))))"
        }
        return """
            There is no leader: \(lost.count) of \(voters.count) voters can't be reached, and quorum is \(majority).
            \(rows.joined(separator: "\n"))
            Until quorum is restored, the cluster serves only ?stale reads. Start these servers again with their old disks. \
            Then nothing is lost, and their addresses may change. Only if that is impossible, use serai operator raft \
            recover (docs/guides/recovery.md, "When quorum is lost").
            """
    }
}
