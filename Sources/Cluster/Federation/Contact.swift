import AgentLink
import ClusterAPI
import Dialing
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

    let pool: PeerPool
    let followed: AgentViews
    let access: AccessMode
    /// The address that the views follow, and their greatest age at a time.
    let source: Mutex<(address: String?, age: (value: Nanoseconds, at: Instant)?)> = Mutex((nil, nil))
    /// The last failure of a request for views. Until `shown` it is reported even if all rows are fresh.
    let viewFailure: Mutex<(text: String, shown: Instant)?> = Mutex(nil)
    let home: Mutex<LinkHome>
    let requests = RequestTracker(client: .random(in: 1 ... .max))
    private let ports: any FederationPorts
    private let record: Record
    private let dialer: Dialer<ProbeResponse>

    init(_ link: Link, _ ports: any FederationPorts, access: AccessMode, files: FarViewFiles?, logger: Logger) {
        let record = Record(link)
        (self.record, self.ports) = (record, ports)
        self.home = Mutex(LinkHome(link.home, at: SystemClock.now()))
        self.pool = ports.pool(for: LinkTrust { peer in record.link.withLock { $0.refusal(of: peer) } })
        var logger: Logger = logger
        logger[metadataKey: "remote"] = "\(link.name)"
        self.followed = AgentViews(Self.viewSettings, group: self.pool.group, logger: logger)
        (self.access, self.dialer) = (access, Dialer(.datacenter, pool: self.pool))
        if link.isSuspended { return }
        Task.detached { await self.dialer.run { await self.probe($0.address) } }
        Task.detached { await self.follow(savingIn: files) }
    }

    var link: Link { self.record.link.withLock { $0 } }
    var reach: Reachability<ProbeResponse> { self.dialer.reach }
    var isClosed: Bool { self.dialer.isClosed }

    func update(_ link: Link) {
        self.record.link.withLock { $0 = link }
        self.home.withLock { $0.update(link.home, at: SystemClock.now()) }
        if !link.isSuspended { self.dialer.dial(link.dialed) }
    }

    func noteCall(from address: String) {
        let link: Link = self.link
        if link.addresses.isEmpty, !link.isSuspended, Link.areAddresses([address]) {
            self.dialer.noteCall(from: address)
        }
    }

    func close() {
        self.dialer.close()
        self.followed.stop()
        self.pool.shutdown()
    }

    private func probe(_ address: String) async -> DialOutcome<ProbeResponse> {
        let (link, last): (Link, ProbeResponse?) = (self.link, self.reach.answer(of: address))
        var probe: Probe = .init(address: self.ports.rpcAddress)
        if link.isPrimary, self.ports.isLeader { probe.rosterVersion = last?.roster == nil ? 0 : last?.rosterVersion }
        var response: ProbeResponse
        do {
            response = try await self.pool.connection(to: address)
                .call(PeerRequest(.probe, probe), timeout: .nanoseconds(DialSettings.datacenter.timeout.rawValue))
                .linkMessage()
        } catch let error as TransportError {
            if case .refused(_, _, .serverBeforeRecovery) = error { self.home.withLock { $0.noteSuperseded(address) } }
            return .failed(DialFailure(error.dialKind, String(error.text(at: address).prefix(500))))
        } catch {
            return .failed(DialFailure(.declined, String("\(error)".prefix(500))))
        }
        guard response.own.isWellFormed, response.own.name == link.name else {
            return .failed(DialFailure(.refused, "\(address) is not configured with datacenter = \"\(link.name)\""))
        }
        if let history = response.history {
            let (servers, hasLeader): ([String], Bool) = (response.own.servers.flatMap(\.addresses), response.hasLeader)
            let isAccepted: Bool = self.home.withLock {
                $0.accepts(history, servers: servers, hasLeader: hasLeader, at: SystemClock.now())
            }
            guard isAccepted else {
                let text: String = "\(address): it is a copy of \(link.name), and the link waits for the original"
                return .failed(DialFailure(.declined, text))
            }
        }
        if response.roster == nil, response.rosterVersion == last?.rosterVersion { response.roster = last?.roster }
        return .answered(response, !response.hasLeader ? .leaderless : response.isLeader ? .leader : .follower)
    }
}

extension Reachability {
    func state(at now: Instant) -> DatacenterStatus.State {
        switch self.health(at: now) {
        case .connecting: .connecting
        case .active: .active
        case .leaderless: .leaderless
        case .failing: .failing
        }
    }
}
