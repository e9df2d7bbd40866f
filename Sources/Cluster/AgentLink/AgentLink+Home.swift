import Certificates
import ClusterAPI
import Diagnosis
import FoundationEssentials
import Logging
import NodeParts
import Protocol
import Registry
import Succession
import Synchronization
import Threads
import Transport
import Units

// The shell around `HomeCluster`.
extension AgentLink {
    private static let accepting: String = "serai cluster accept-empty"
    static let onlyEmptyServers: ClusterError = .unavailable(
        "only new servers respond, and they lack this cluster's data: restore a backup, or start the old servers. "
            + "If they are empty on purpose, run: \(AgentLink.accepting)")

    private static let homeFile: String = "last-cluster.json"

    /// Blocks. Without the file, the agent takes the first server that responds.
    static func readHome(in directory: String, _ logger: Logger) -> HomeCluster.Stored {
        let path: String = "\(directory)/\(Self.homeFile)"
        do {
            return try JSONDecoder().decode(
                HomeCluster.Stored.self, from: Data(try SecretFile.read(path, secret: false)))
        } catch CertificatesError.fileMissing {
        } catch {
            logger.warning("\(path) is damaged: this agent takes the first cluster that responds")
        }
        return HomeCluster.Stored()
    }

    func storeHome() {
        self.store("the cluster of this agent", failureLevel: .warning) {
            let stored: HomeCluster.Stored = self.state.withLock { $0.home.stored }
            try SecretFile.write(
                Array(try JSONEncoder().encode(stored)), to: "\(self.settings.dataDirectory)/\(Self.homeFile)")
        }
    }

    /// The wall clock at the start, plus the time since.
    private var steadyTime: UInt64 { self.clockOrigin &+ SystemClock.now().rawValue }

    /// Throws unless the agent may use the server that has granted this lease.
    func demandHome(_ lease: PeerResponse, at address: String, _ pool: PeerPool) throws(TransportError) {
        let (verdict, hasChanged, isNews): (HomeCluster.Verdict, Bool, Bool) = self.state.withLock { state in
            let before: HomeCluster.Stored = state.home.stored
            let verdict: HomeCluster.Verdict = state.home.judge(
                lease.ack.cluster, servers: Array(lease.ack.servers.prefix(32)), at: self.steadyTime)
            let hadStandIn: Bool = state.standIn != nil
            if verdict == .empty, !hadStandIn { state.standIn = address }
            return (verdict, state.home.stored.differs(from: before), verdict == .empty && !hadStandIn)
        }
        if hasChanged { self.storeHome() }
        if isNews { self.wakeCalls() }
        let reason: String
        switch verdict {
        case .use:
            if let server = try pool.connection(to: address).remote { self.generations.noteLease(at: server) }
            return
        case .notYet:
            throw .unreachable(address: address, reason: "it has another history or datacenter", reached: .node)
        case .secondCluster:
            reason = "a server belongs to a second cluster with the same key: this agent waits for its own"
        case .empty:
            reason = "only an empty cluster responds: this agent keeps its views until a restore, or \(Self.accepting)"
        }
        if self.homeWarnings.isNew(reason, of: "") {
            self.logger.warning("\(reason)", metadata: ["address": "\(address)"])
        }
        throw .unreachable(address: address, reason: reason, reached: .node)
    }

    /// The server has not granted the lease.
    func noteNoLease(at address: String, _ error: TransportError?) {
        self.state.withLock { state in
            if state.standIn == address { state.dismissStandIn() }
            if case .refused(_, _, .serverBeforeRecovery) = error { state.home.noteSuperseded(address) }
        }
    }

    var findingOfEmptyCluster: Finding? {
        guard self.state.withLock({ $0.standIn != nil }) else { return nil }
        return Finding(
            "cluster-empty", .critical, subjects: [self.settings.nodeName],
            summary:
                "Only new, empty servers respond. This agent keeps the services and permissions that it knew before.",
            remedy:
                "Restore a backup, or start the old servers. If the cluster is empty on purpose, run \(Self.accepting).",
            command: "serai snapshot restore backup.snap")
    }

    /// Asks the servers of the clusters that this agent has left, so that it returns as soon as they do.
    func lookForFormerCluster() async {
        let (stored, isDue): (HomeCluster.Stored, Bool) = self.state.withLock { state in
            guard !state.home.stored.formers.isEmpty, SystemClock.now() >= state.nextLookBack else {
                return (.init(), false)
            }
            state.nextLookBack = SystemClock.now() + .seconds(3) + state.core.spreadTime
            return (state.home.stored, true)
        }
        guard isDue,
            let address = Set(stored.formerServers).subtracting(stored.present?.servers ?? []).randomElement()
        else { return }
        var request = PeerRequest()
        request.status = PeerStatus()
        // Silence is the usual case.
        guard let status = try? await self.call(request, at: address, timeout: .seconds(1)).status else { return }
        let servers: [String] = Array(status.peers.prefix(32))
        guard self.state.withLock({ $0.home.returns(to: status.cluster, servers: servers, at: self.steadyTime) }) else {
            return
        }
        self.logger.notice("this agent returns to its former cluster", metadata: ["address": "\(address)"])
        self.learn(servers)
        self.storeHome()
    }
}

extension AgentLink.State {
    /// A restore may still wait for its response there, so the connection stays for a while.
    mutating func dismissStandIn() {
        if let standIn = self.standIn.take() { self.core.retire(standIn, at: SystemClock.now()) }
    }
}

extension HomeCluster.Stored {
    /// The time of the last lease is worth a write only every ten minutes.
    fileprivate func differs(from other: Self) -> Bool {
        func rounded(_ known: HomeCluster.Known?) -> HomeCluster.Known? {
            guard var known else { return nil }
            (known.began, known.lastLease) = (0, known.lastLease / Nanoseconds.seconds(600).rawValue)
            return known
        }
        return self.formers != other.formers
            || rounded(self.present) != rounded(other.present)
    }
}

extension PeerRequest {
    /// True for the requests with which an operator ends the wait for an empty cluster.
    var suitsStandIn: Bool {
        guard case .http(let http) = self.kind, http.method != "GET" else { return false }
        return ["/v1/acl/bootstrap", "/v1/snapshot", "/v1/snapshot/preview", "/v1/operator/accept-empty"]
            .contains(String(http.target.prefix { $0 != "?" }))
    }
}
