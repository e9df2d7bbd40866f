import ClusterAPI
import Diagnosis
import Protocol
import Synchronization
import Transport
import Units

/// Tells the server of a client agent what is wrong here. While nothing is, it sends one notice an hour, and one to each new
/// server. It has no timer: it wakes with the renewals of the lease.
public final class NoticeSender: Sendable {
    private struct Link {
        var server: String?
        /// The count increases whenever a server is chosen, also the same again: it may have restarted.
        var choices: UInt64 = 0
        /// The servers that this agent has lost, until they answer again.
        var lost: Set<String> = []
        var renewals: UInt64 = 0
    }

    private struct Told {
        var choice: UInt64
        var notice: AgentNotice
        var origin: Int64
        var at: Instant
    }

    private let node: any ServerCalling
    private let check: SelfCheck
    private let slots: AccessTokenSlots
    private let link: Mutex<Link> = Mutex(Link())
    private let looks: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

    public init(_ node: any ServerCalling, check: SelfCheck, slots: AccessTokenSlots) {
        self.node = node
        self.check = check
        self.slots = slots
    }

    public func handle(_ event: LinkEvent) {
        let isDue: Bool = self.link.withLock { link in
            switch event {
            case .using(let address):
                (link.server, link.choices, link.renewals) = (address, link.choices + 1, 0)
                link.lost.remove(address)
            case .lost, .away:
                if let server = link.server { link.lost.insert(server) }
                link.server = nil
            case .renewed:
                link.renewals += 1
                return !link.renewals.isMultiple(of: 2)
            case .newHistory: break
            }
            return false
        }
        if isDue { self.looks.continuation.yield() }
    }

    /// Runs until cancelled.
    public func run() async {
        var told: Told?
        for await _ in self.looks.stream {
            let troubles: [Trouble] = await self.silentServers() + self.check.troubles()
            let link: Link = self.link.withLock { $0 }
            let notice: AgentNotice = .init(troubles: troubles, tokens: self.slots.current.inUse)
            let present: Told = .init(
                choice: link.choices, notice: notice, origin: SystemClock.origin, at: SystemClock.now())
            guard let server = link.server, told.map({ Self.isNews(present, after: $0) }) ?? true else { continue }
            // The server takes the time of a late notice for that of its arrival. So such a notice is sent again.
            let response: PeerResponse? = try? await self.node.call(
                DoctorQuestions.telling(notice), at: server, timeout: .seconds(1))
            told = response?.error.isEmpty == true && SystemClock.now().since(present.at) < .seconds(1) ? present : nil
        }
    }

    private static func isNews(_ present: Told, after last: Told) -> Bool {
        present.choice != last.choice || !present.notice.troubles.isEmpty || !last.notice.troubles.isEmpty
            || present.notice.tokens != last.notice.tokens || abs(present.origin - last.origin) > 1_000
            || present.at.since(last.at) > .seconds(3_600)
    }

    private func silentServers() async -> [Trouble] {
        var troubles: [Trouble] = []
        for address in self.link.withLock({ $0.lost }).sorted() {
            do throws(TransportError) {
                if self.node.otherServers.contains(address) {
                    _ = try await self.node.call(DoctorQuestions.status, at: address, timeout: .seconds(1))
                }
                self.link.withLock { _ = $0.lost.remove(address) }
            } catch {
                troubles.append(Trouble(.serverSilent, address, CallFailure(error).reason))
            }
        }
        return troubles
    }
}
