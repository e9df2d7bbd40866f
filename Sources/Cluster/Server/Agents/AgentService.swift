import ClusterAPI
import Leases
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Transport
import Units
import Views

/// The server's parts that its agents need, in addition to those of the router.
public protocol AgentPorts: RouterPorts {
    var clusterID: String { get }
    var viewCache: ViewCache { get }
    /// True while access control is on.
    var guardsViews: Bool { get }

    func withLeases<Value: Sendable>(_ body: (inout AgentLeases) -> Value) -> Value
}

/// Keeps the leases of a server's client agents, and answers their views.
public struct AgentService<Ports: AgentPorts>: Sendable {
    let ports: Ports
    var router: RequestRouter<Ports> { RequestRouter(self.ports) }

    /// Agents leave a server whose state may be older than this.
    private static var greatestAge: Nanoseconds { .seconds(3) }
    /// This is shorter than the time for which an agent waits for its lease.
    private static var catchingUpTime: Nanoseconds { .milliseconds(1500) }

    public init(_ ports: Ports) { self.ports = ports }

    // MARK: - Leases

    /// Before it accepts a new agent, a server catches up with the leader. So it never tells the agent anything older than
    /// another server has told it, and the agent can tell a server that lags from one with another history.
    public func answer(_ keep: PeerLeaseKeep, from agent: NodeID) async -> PeerResponse {
        let answer: PeerResponse = self.renew(keep, from: agent)
        guard keep.isFirst, answer.error.isEmpty else { return answer }
        let isCaughtUp: Bool = (try? await self.router.view(.default, timeout: Self.catchingUpTime)) != nil
        var response: PeerResponse = self.renew(keep, from: agent, isCaughtUp: isCaughtUp)
        // The first renewal may have revived the node meanwhile.
        if answer.ack.hasFailed_p, response.error.isEmpty { response.ack.hasFailed_p = true }
        return response
    }

    func renew(_ keep: PeerLeaseKeep, from agent: NodeID, isCaughtUp: Bool = true) -> PeerResponse {
        let now: Instant = self.ports.surroundings.now()
        guard self.ports.isRunning, let view = self.ports.view(mustBeReady: false) else {
            return .failure(.unavailable, "this server has no leader")
        }
        var response: PeerResponse = .init()
        let (owner, term, isTooOld): (String, Term, Bool) = view.reading { registry in
            response.ack.history = registry.history(ofCluster: self.ports.clusterID)?.rawValue ?? 0
            response.ack.applied = registry.appliedIndex.rawValue
            response.ack.spreadMs = UInt32(clamping: registry.spreadTime.rawValue / 1_000_000)
            response.ack.removalsWait = !RemovalOrder.documents(on: keep.node, in: registry).isEmpty
            if keep.isFirst {
                response.ack.hasFailed_p = registry.check(Registry.agentCheckID, onNode: keep.node)?.status == .critical
            }
            if !keep.hasCoordinate, let written = registry.coordinate(ofNode: keep.node).value {
                response.ack.coordinate = written.message
            }
            let node: Node? = registry.node(named: keep.node).value
            let version: String = node?.meta[SeraiVersion.metaKey] ?? ""
            return (node?.id ?? "", registry.appliedTerm, NodeProtocol.isTooOld(agentVersion: version))
        }
        response.ack.lastContactNs = view.lastContact.rawValue
        let isOwner: Bool = owner == agent.uuid
        if !isOwner { response.errorCode = NodeProtocol.unknownNode }
        let leader: NodeID? = self.ports.leader?.member.id
        // The results of an old agent's checks are refused, so its node must fail. After its upgrade, it registers again.
        let counts: Bool = (owner.isEmpty || isOwner) && !isTooOld
        let refusal: String? = self.ports.withLeases { leases in
            leases.note(keep.node, isOwner: counts, isFirst: keep.isFirst, Coordinate(keep.coordinate), at: now)
            if leases.isDismissing { return "this server is stopping" }
            if leases.reports.isCutOff(from: leader, in: term, at: now) { return "this server can't call the leader" }
            if leases.moves.count > 0, !keep.isFirst {
                (response.ack.moveTo, leases.moves.count) = (leases.moves.target, leases.moves.count - 1)
            }
            return nil
        }
        if let refusal { return .failure(.unavailable, refusal) }
        if isCaughtUp, view.lastContact < Self.greatestAge { return response }
        var failure: PeerResponse = .failure(
            .unavailable, leader == nil ? "this server has no leader" : "this server lags behind the leader")
        // If the agent finds no better server, this one can still answer stale reads.
        if self.ports.view(mustBeReady: true) != nil { failure.ack = response.ack }
        return failure
    }

    /// Tells the leader which agents are alive. Call this once a second.
    /// - Parameter address: this server's. With "" it takes no part in the spreading of agents.
    /// - Returns: the leader, once for each time that this server finds that it can't call it.
    public func reportLeases(from address: String) -> Member? {
        let now: Instant = self.ports.surroundings.now()
        var request: PeerRequest = .init()
        (request.leaseReport.names, request.leaseReport.newcomers, request.leaseReport.number) = self.ports.withLeases {
            ($0.alive(at: now), $0.newcomers, $0.reportCount)
        }
        request.leaseReport.address = address
        let known: (member: Member, isSelf: Bool)? = self.ports.leader
        if known?.isSelf != true { self.ports.withLeases { $0.census = AgentCensus() } }
        guard let known else {
            self.ports.withLeases { $0.reports.skipped(at: now) }
            return nil
        }
        if known.isSelf {
            let ack: PeerAck = self.answer(request.leaseReport).ack
            let view: ReadView? = self.ports.view(mustBeReady: true)
            let usual: Nanoseconds = self.ports.view(mustBeReady: false)?.reading { $0.leaseGrace } ?? .zero
            let grace: Nanoseconds = AgentCensus.grace(atLeast: usual)
            if let view, !self.ports.withLeases({ $0.census.hasBegun }) {
                let agents: [String] = grace == .zero ? [] : view.registry.passingClientAgents
                self.ports.withLeases { $0.census.begin(with: agents, at: now) }
            }
            let stranded: [String] = self.ports.withLeases { leases in
                (leases.reports, leases.moves) = (LeaseReports(), (ack.moveTo, ack.moves))
                return leases.census.stranded(at: now, grace: grace)
            }
            self.hold(leasesOf: stranded, areHeard: false)
            return nil
        }
        let leader: Member = known.member
        let term: Term = self.ports.view(mustBeReady: false)?.reading { $0.appliedTerm } ?? .zero
        let isNews: Bool = self.ports.withLeases { leases in
            leases.reports.sent(to: leader.id, in: term, at: now)
            return leases.reports.takeNews(at: now)
        }
        // An empty report is sent, too. A server must know that it can't reach the leader before an agent relies on it.
        Task(executorPreference: self.ports.surroundings.executor) { [request] in
            guard let ack = await self.ports.call(request, of: leader, timeout: .seconds(5))?.ack else { return }
            self.ports.withLeases { leases in
                leases.reports.answered(by: leader.id)
                leases.moves = (ack.moveTo, ack.moves)
            }
        }
        return isNews ? leader : nil
    }

    /// Handles a report to the leader that these agents are alive.
    public func answer(_ report: PeerLeaseReport) -> PeerResponse {
        self.hold(leasesOf: report.names, areHeard: true)
        var response: PeerResponse = .init()
        // With 0, a server of 0.6.0 would give its agents the times of a small cluster.
        response.ack.spreadMs = 1
        let now: Instant = self.ports.surroundings.now()
        let surplus: (target: String, rate: Double)? = self.ports.withLeases { leases in
            leases.census.note(
                report.names, newcomers: Set(report.newcomers), at: report.address, number: report.number, now: now)
            return leases.census.surplus(of: report.address, at: now)
        }
        guard let surplus else { return response }
        response.ack.moveTo = surplus.target
        response.ack.moves = UInt32(surplus.rate + Double(self.ports.surroundings.random(999)) / 1000)
        return response
    }

    private func hold(leasesOf names: [String], areHeard: Bool) {
        if !names.isEmpty { _ = self.ports.ask(.input(.leasesHeld(names: names, areHeard: areHeard))) }
    }

    // MARK: - The history

    /// Gives the state's history an id, if it has none. After a failure, the leader's next call tries again.
    /// - Returns: why the id was not written.
    @discardableResult
    public func nameHistory() async -> ClusterError? {
        guard let id = HistoryID(self.ports.surroundings.random(.max)), let view = self.ports.view(mustBeReady: true),
            let document = view.reading({ $0.naming(id, ofCluster: self.ports.clusterID) })
        else { return nil }
        let command: LogCommand = DocumentStore.replacing(document, by: document, newestKept: 1)
        do throws(ClusterError) {
            _ = try await self.router.propose(command, identity: "history", timeout: .seconds(5), number: nil)
            return nil
        } catch {
            return error
        }
    }
}
