import Certificates
import ClusterAPI
import Diagnosis
import Synchronization
import Units

/// What a client agent tells its server about itself. No node connects to an agent, so a server can't ask.
public struct AgentNotice: Sendable, Equatable, Codable {
    var troubles: [Trouble]
    /// The secrets of the agent's own tokens, by their keys in `acl.tokens`. The server looks them up when the doctor is asked,
    /// so no agent has to ask again and again whether they are still valid.
    var tokens: [String: String]
    /// The time by the agent's clock, in milliseconds since 1970.
    var wallTime: Int64

    var bytes: [UInt8] { MeshWire.encode(self) }

    init(troubles: [Trouble], tokens: [String: String]) {
        self.troubles = troubles
        self.tokens = tokens
        self.wallTime = SystemClock.wallMilliseconds
    }

    /// Nil if the bytes are no notice. The result has a bounded size.
    public init?(bytes: some Sequence<UInt8>) {
        guard let notice = MeshWire.decode(AgentNotice.self, bytes) else { return nil }
        self = notice
        self.troubles = notice.troubles.bounded
        self.tokens = notice.tokens.filter { AccessTokens.Slot(rawValue: $0.key) != nil && $0.value.utf8.count <= 256 }
    }
}

extension AccessTokens {
    /// The tokens that have an effect, by their keys.
    var inUse: [String: String] {
        let slots: [Slot] = [.standard, .dns, .configuredServices]
        return Dictionary(uniqueKeysWithValues: slots.map { ($0.rawValue, self[$0].exposed) }).filter {
            !$0.value.isEmpty
        }
    }
}

/// The last notice of each agent that uses this server.
final class AgentNotices: Sendable {
    struct Entry: Sendable {
        var notice: AgentNotice
        var received: Instant

        /// An agent repeats its troubles every 4 s while they last.
        func troubles(at now: Instant) -> [Trouble] {
            now.since(self.received) < .seconds(10) ? self.notice.troubles : []
        }

        /// How far the agent's clock is ahead of this server's, even if the latter was set since.
        func clock(at now: Instant, wallTime: Int64) -> Int64 {
            self.notice.wallTime &+ Int64(clamping: now.since(self.received).inMilliseconds) &- wallTime
        }
    }

    /// A server accepts no more connections than this.
    private static let most: Int = 20_000
    private let entries: Mutex<[String: Entry]> = Mutex([:])

    var all: [String: Entry] { self.entries.withLock { $0 } }

    func record(_ notice: AgentNotice, of agent: String) {
        let entry: Entry = .init(notice: notice, received: SystemClock.now())
        self.entries.withLock { entries in
            entries.makeRoom(for: agent, within: Self.most, worth: \.received)
            entries[agent] = entry
        }
    }

    /// Forgets the agents that have gone. One that only paused sends its next notice within an hour, so the last one must last.
    func keep(_ leased: Set<String>) {
        let now: Instant = SystemClock.now()
        self.entries.withLock {
            $0 = $0.filter { leased.contains($0.key) || now.since($0.value.received) < .seconds(7200) }
        }
    }
}
