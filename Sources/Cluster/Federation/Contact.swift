import AgentLink
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Synchronization
import Transport
import Units
import Views

/// One server's connections to another datacenter. It probes each address, so a request never has to find out that one is dead.
final class Contact: Sendable {
    private final class Record: Sendable {
        let link: Mutex<Link>
        init(_ link: Link) { self.link = Mutex(link) }
    }

    private struct State {
        var reach = Reachability(now: SystemClock.now())
        var probes: [String: Task<Void, Never>] = [:]
        /// The addresses from which far servers have called, and when.
        var callers: [String: Instant] = [:]
        var isClosed: Bool = false
    }

    let pool: PeerPool
    let followed: AgentViews
    let access: AccessMode
    /// The address that the views follow, and their greatest age at a time.
    let source: Mutex<(address: String?, age: (value: Nanoseconds, at: Instant)?)> = Mutex((nil, nil))
    /// The last failure of a request for views. Until `shown` it is reported even if all rows are fresh.
    let viewFailure: Mutex<(text: String, shown: Instant)?> = Mutex(nil)
    let requests = RequestTracker(client: .random(in: 1 ... .max))
    private let ports: any FederationPorts
    private let record: Record
    private let state: Mutex<State> = Mutex(State())

    init(_ link: Link, _ ports: any FederationPorts, access: AccessMode, files: FarViewFiles?, logger: Logger) {
        let record = Record(link)
        (self.record, self.ports) = (record, ports)
        self.pool = ports.pool(for: LinkTrust { peer in record.link.withLock { $0.refusal(of: peer) } })
        var logger: Logger = logger
        logger[metadataKey: "remote"] = "\(link.name)"
        self.followed = AgentViews(Self.viewSettings, group: self.pool.group, logger: logger)
        self.access = access
        if !link.isSuspended { Task.detached { await self.follow(savingIn: files) } }
    }

    var link: Link { self.record.link.withLock { $0 } }
    var reach: Reachability { self.state.withLock { $0.reach } }
    var isClosed: Bool { self.state.withLock { $0.isClosed } }

    func update(_ link: Link) {
        self.record.link.withLock { $0 = link }
        self.adjustProbes()
    }

    func noteCall(from address: String) {
        guard self.link.addresses.isEmpty, Link.areAddresses([address]) else { return }
        self.state.withLock { state in
            if state.callers[address] != nil || state.callers.count < Link.addressesMax {
                state.callers[address] = SystemClock.now()
            }
        }
    }

    func close() {
        self.state.withLock { $0.isClosed = true }
        self.adjustProbes()
        self.followed.stop()
        self.pool.shutdown()
    }

    func adjustProbes() {
        let now: Instant = SystemClock.now()
        let ended: [Task<Void, Never>] = self.state.withLock { state in
            let link: Link = self.link
            state.callers = state.callers.filter { now.since($0.value) < .seconds(30) }
            // A removed server may still call. Callers count only while the known addresses don't lead to a leader.
            let needsMore: Bool =
                state.reach.best?.hasLeader != true || !state.reach.usable.contains(where: link.dialed.contains)
            let wanted: [String] =
                state.isClosed || link.isSuspended ? [] : link.dialed + (needsMore ? Array(state.callers.keys) : [])
            for address in wanted where state.probes[address] == nil {
                state.probes[address] = Task.detached { await self.keepProbing(address) }
            }
            return state.probes.keys.filter { !wanted.contains($0) }.compactMap { address in
                state.reach.forget(address, now: now)
                return state.probes.removeValue(forKey: address)
            }
        }
        for task in ended { task.cancel() }
    }

    private func keepProbing(_ address: String) async {
        while !Task.isCancelled {
            let asked: Instant = SystemClock.now()
            var pause: Nanoseconds = Reachability.interval
            do throws(ClusterError) {
                let response: ProbeResponse = try await self.probe(address)
                self.note(address) { $0.heard(response, from: address, asked: asked, now: SystemClock.now()) }
            } catch {
                self.note(address) { $0.failed(address, "\(error)", now: SystemClock.now()) }
                // The next probe waits for the connection's own backoff.
                pause = .milliseconds(200)
            }
            try? await Task.sleep(nanoseconds: pause.rawValue)
        }
        self.pool.close(address)
    }

    private func note(_ address: String, _ change: (inout Reachability) -> Void) {
        self.state.withLock { if $0.probes[address] != nil { change(&$0.reach) } }
    }

    private func probe(_ address: String) async throws(ClusterError) -> ProbeResponse {
        let link: Link = self.link
        var probe = Probe(address: self.ports.rpcAddress)
        if link.isPrimary, self.ports.isLeader { probe.rosterVersion = self.reach.rosterVersion(at: address) }
        let answer: PeerResponse
        do throws(TransportError) {
            answer = try await self.pool.connection(to: address)
                .call(PeerRequest(.probe, probe), timeout: .nanoseconds(Reachability.timeout.rawValue))
        } catch {
            if case .refused(_, _, .removed) = error { self.note(address) { $0.wasRefusedAsUnknown = true } }
            if case .timedOut(sent: true) = error {
                // This ends the requests that wait there. They must not choose the address again.
                self.note(address) { $0.failed(address, error.text(at: address), now: SystemClock.now()) }
                self.pool.close(address)
            }
            throw .notAccepted(error.text(at: address))
        }
        let response: ProbeResponse = try answer.linkMessage()
        guard response.own.isWellFormed, response.own.name == link.name else {
            throw .notAccepted("\(address) is not configured with datacenter = \"\(link.name)\"")
        }
        return response
    }
}
