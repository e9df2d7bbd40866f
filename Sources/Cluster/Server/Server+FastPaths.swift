import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Synchronization
import Transport
import Units

// The router's access to this server.
extension Server: RouterPorts {
    var router: RequestRouter<Server> { RequestRouter(self) }

    public var isRunning: Bool { self.loop.isRunning }

    public func view(mustBeReady: Bool) -> ReadView? {
        let now = self.surroundings.now()
        return self.loop.published.withLock { $0.view(mustBeReady: mustBeReady, at: now) }
    }

    public func ask(_ item: LoopItem) -> Bool { self.loop.ask(item) }

    public func forward(
        _ request: PeerRequest, to leader: Member, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<PeerResponse, TransportError>) -> Void
    ) {
        do throws(TransportError) {
            let traffic: TrafficClass = self.traffic(of: request.propose.envelope)
            self.forwarded.call(
                request, to: leader.id, over: try self.pool.connection(to: leader.address, for: traffic),
                timeout: timeout,
                isStillLeader: { self.leader?.member.id == leader.id }, completion: completion)
        } catch {
            completion(.failure(error))
        }
    }

    private func traffic(of envelope: LogEnvelope) -> TrafficClass {
        // Each node has one write of its own registrations under way at a time.
        if envelope.originNode != self.nodeID.rawValue || envelope.identity == self.identity.nodeName {
            return .cluster
        }
        // This is how a token is revoked.
        if case .documentDelete? = envelope.command.kind { return .urgent }
        return .clients
    }

    public func call(_ request: PeerRequest, of member: Member, timeout: Nanoseconds) async -> PeerResponse? {
        await self.pool.ask(request, of: self.address(of: member.id) ?? member.address, timeout: timeout)
    }
}

// The fast paths for a write and for a state to read from.
extension Server {
    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor?,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        let (began, kind) = (self.surroundings.now(), WriteTimes.Kind(command))
        self.router.propose(command, identity: identity, timeout: timeout, number: number, by: author) { result in
            if case .success = result { self.writeTimes.add(kind, since: began, until: self.surroundings.now()) }
            completion(result)
        }
    }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, timeout: timeout, optionalNumber: nil)
    }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, timeout: timeout, optionalNumber: number)
    }

    private func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, optionalNumber number: RequestNumber?
    ) async throws(ClusterError) -> LogResult {
        let began = self.surroundings.now()
        let result = try await self.router.propose(command, identity: identity, timeout: timeout, number: number)
        self.writeTimes.add(WriteTimes.Kind(command), since: began, until: self.surroundings.now())
        return result
    }

    public func view(
        _ consistency: Consistency, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void
    ) {
        self.router.view(consistency, timeout: timeout, completion: completion)
    }

    public func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        try await self.router.view(consistency, timeout: timeout)
    }

    public var currentView: ReadView? { self.view(mustBeReady: true) }
}
