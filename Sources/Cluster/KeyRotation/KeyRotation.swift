import Certificates
import ClusterAPI
import FoundationEssentials
import JSON
import Logging
import Protocol
import Registry
import Synchronization
import Units

/// What `KeyRotation` needs from its server.
public protocol KeyRotationPorts: ServerAPI {
    var nodeID: NodeID { get }
    var isLeader: Bool { get }
    var leaderID: NodeID? { get }
    var keyServers: [KeyServer] { get }
    var authority: CertificateAuthority { get }
    var sealer: Sealer { get }
    /// The connections that other nodes have opened to this server.
    var keyConnections: [PeerKeyConnection] { get }
    var keyMemory: KeyRotation.Memory { get }
    var datacenters: (any DatacenterAPI)? { get }

    /// Merges a secret into this server's own. The result is durable and in use when this returns.
    func adopt(_ secret: ClusterSecret) async throws
    /// Nil if there is no answer in time.
    func ask(_ request: PeerKeyRequest, of server: NodeID, timeout: Nanoseconds) async -> PeerResponse?
}

/// Replaces the cluster's key. The leader exchanges its `cluster.key` with each other server, and takes the next step when
/// nobody is left to wait for. All that must last is in these files, so any leader continues.
public struct KeyRotation: Sendable {
    /// What only the present leader knows. Another one finds it out again, or is told again.
    public final class Memory: Sendable {
        fileprivate struct Values {
            /// The `finalNumber` of the replacement that the next two belong to.
            var number: UInt32 = 0
            var without: Set<String> = []
            var certified: Set<String> = []
            var problem = ""
            var nextLook = Instant.start
            var servers: [NodeID] = []
            /// The number of the key and the index of the last restore when all secrets were last sealed again.
            var sealed: (number: UInt32, restore: UInt64) = (0, 0)

            mutating func follow(_ secret: ClusterSecret) {
                if self.number != secret.finalNumber { (self.without, self.certified) = ([], []) }
                self.number = secret.finalNumber
            }
        }

        fileprivate let values = Mutex(Values())

        public init() {}
    }

    private let ports: any KeyRotationPorts
    private let logger: Logger
    private var memory: Memory { self.ports.keyMemory }
    private var secret: ClusterSecret { self.ports.authority.secret }

    /// The pause between two looks at the other servers while no replacement is under way. One of them may know of one.
    private static let rest = Nanoseconds.seconds(10)
    private static let answerTime = Nanoseconds.seconds(3)
    private static let holdTime = Nanoseconds.seconds(7)
    private static let withoutMax = 100_000

    public init(_ ports: any KeyRotationPorts, logger: Logger) { (self.ports, self.logger) = (ports, logger) }

    // MARK: - The leader's work

    /// Runs until cancelled.
    public func run() async {
        while (try? await EverySecond.shared.next()) != nil {
            guard self.ports.isLeader else {
                self.memory.values.withLock { $0 = Memory.Values() }
                continue
            }
            var problem = ""
            do {
                try await self.advance()
                try await self.sealAfterRestore()
            } catch {
                problem = self.ports.isLeader && !Task.isCancelled && self.secret.finalNumber > 1 ? "\(error)" : ""
            }
            if self.memory.values.withLock({ exchange(&$0.problem, with: problem) }) != problem, !problem.isEmpty {
                self.logger.warning(
                    "the work on the cluster's key does not go on: trying again each second",
                    metadata: ["reason": "\(problem)"])
            }
        }
    }

    private func advance() async throws {
        let servers = self.ports.keyServers.map(\.id)
        let isDue = self.memory.values.withLock { $0.servers != servers || $0.nextLook <= SystemClock.now() }
        guard isDue || self.secret.step != nil else { return }
        var progress = try await self.look()
        while progress.mayAdvance {
            if progress.step == .switching { try await self.sealAgain() }
            try await self.ports.adopt(progress.secret.advanced())
            progress = try await self.look()
        }
        let pause = progress.step == .none ? Self.rest : .zero
        self.memory.values.withLock { ($0.servers, $0.nextLook) = (servers, SystemClock.now() + pause) }
    }

    /// Seals again after a restore. It also runs once after the last step, for writes that were under way when their
    /// servers took the new key.
    private func sealAfterRestore() async throws(ClusterError) {
        let secret = self.secret
        guard secret.hasOlderKeys, secret.step != .switching,
            let restore = self.ports.currentView?.registry.restoreIndex,
            self.memory.values.withLock({ $0.sealed != (secret.number, restore) })
        else { return }
        try await self.sealAgain()
        self.memory.values.withLock { $0.sealed = (secret.number, restore) }
    }

    private func sealAgain() async throws(ClusterError) {
        let count = try await Resealing(self.ports.sealer).run(on: self.ports)
        guard count > 0 else { return }
        self.logger.notice("stored secrets were sealed with the newest key", metadata: ["documents": "\(count)"])
    }

    /// Brings all servers that answer to the same step, and finds out who is left.
    private func look() async throws(ClusterError) -> KeyProgress {
        let servers = self.ports.keyServers
        let reports = await withTaskGroup(of: KeyReport.self) { group in
            for server in servers where server.id != self.ports.nodeID {
                group.addTask { KeyReport(server, await self.exchangeKeys(with: server.id)) }
            }
            return await group.reduce(into: [KeyReport]()) { $0.append($1) }
        }
        let secret = self.secret
        let own = servers.filter { $0.id == self.ports.nodeID }.map { KeyReport($0, .answered(self.report(secret))) }
        var agents: [String: Bool] = [:]
        if secret.step != nil {
            // The read also proves that this server still leads.
            let registry = try await self.ports.view(.default, timeout: Self.answerTime).registry
            if secret.step == .issuing { agents = KeyProgress.agents(in: registry, servers: servers) }
        }
        // A server may have joined meanwhile.
        let late = self.ports.keyServers.filter { new in !servers.contains { $0.id == new.id } }
        let all = own + reports + late.map { KeyReport($0, .answered(PeerKeyAnswer())) }
        let links: [KeyStatus.Wait] = (self.ports.datacenters?.keyWaits ?? []) + (self.ports.peerings?.keyWaits ?? [])
        return self.memory.values.withLock { memory in
            memory.follow(secret)
            let progress = KeyProgress(
                secret, reports: all, agents: agents, certified: memory.certified, without: memory.without, links: links
            )
            memory.certified = progress.certified
            return progress
        }
    }

    /// A secret travels only if the digests differ.
    private func exchangeKeys(with server: NodeID, sending: Bool = false) async -> KeyReport.Outcome {
        let secret = self.secret
        var request = PeerKeyRequest()
        request.receiver = server.rawValue
        request.digest = Data(secret.digest)
        if sending { request.file = secret.fileText }
        guard let response = await self.ports.ask(request, of: server, timeout: Self.answerTime) else { return .silent }
        guard case .keys(let answer) = response.kind else { return .failed(response.error) }
        if answer.file.isEmpty || sending { return .answered(answer) }
        do {
            try await self.ports.adopt(ClusterSecret(fileText: answer.file, path: "the key of another server"))
        } catch {
            return .failed("\(error)")
        }
        return await self.exchangeKeys(with: server, sending: true)
    }

    // MARK: - Requests of other servers

    public func answer(_ request: PeerKeyRequest, from server: NodeID) async -> PeerResponse {
        var response = PeerResponse()
        // A certificate alone is not enough: the old key can make one.
        guard request.receiver == self.ports.nodeID.rawValue, self.ports.keyServers.contains(where: { $0.id == server })
        else {
            return .failure(.unavailable, "it does not know the sender as a member yet")
        }
        do {
            if request.hasOrder {
                response.keys.status = try JSONEncoder().encode(await self.obey(request.order))
                return response
            }
            if !request.file.isEmpty {
                try await self.ports.adopt(ClusterSecret(fileText: request.file, path: "the key of the leader"))
            }
            let secret = self.secret
            response.keys = self.report(secret)
            if response.keys.digest != request.digest { response.keys.file = secret.fileText }
        } catch ClusterError.refused(let kind, let text) {
            (response.errorCode, response.error) = (Self.refusal + UInt32(kind.status), text)
        } catch {
            response = .failure(.unavailable, "\(error)")
        }
        return response
    }

    /// Added to the status of an order's refusal, which no other attempt would change.
    private static let refusal: UInt32 = 1000

    private func report(_ secret: ClusterSecret) -> PeerKeyAnswer {
        var answer = PeerKeyAnswer()
        answer.digest = Data(secret.digest)
        // At rest there may be thousands of connections, and none of them matters.
        answer.connections = self.ports.keyConnections.filter {
            secret.step == .issuing || min($0.peerKey, $0.ownKey) < secret.number
        }
        return answer
    }

    // MARK: - Orders of the operator

    /// Asks the leader, and waits through an election.
    public func status(after order: PeerKeyOrder) async throws(ClusterError) -> KeyStatus {
        let end = SystemClock.now() + Self.holdTime
        repeat {
            if let status = try await self.attempt(order) { return status }
            do { try await Task.sleep(nanoseconds: 100_000_000) } catch { throw .shuttingDown }
        } while SystemClock.now() < end
        throw .noLeader
    }

    /// Nil if another attempt may help.
    private func attempt(_ order: PeerKeyOrder) async throws(ClusterError) -> KeyStatus? {
        guard let leader = self.ports.leaderID else { return nil }
        if leader == self.ports.nodeID {
            do throws(ClusterError) { return try await self.obey(order) } catch {
                if case .refused = error { throw error }
                return nil
            }
        }
        var request = PeerKeyRequest()
        (request.receiver, request.order) = (leader.rawValue, order)
        guard let response = await self.ports.ask(request, of: leader, timeout: .seconds(15)) else { return nil }
        if response.errorCode > Self.refusal {
            throw .refused(FailureKind(status: response.errorCode - Self.refusal), response.error)
        }
        return try? JSONDecoder().decode(KeyStatus.self, from: response.keys.status)
    }

    private func obey(_ order: PeerKeyOrder) async throws(ClusterError) -> KeyStatus {
        guard self.ports.isLeader else { throw .noLeader }
        // Another server may be further on, and then no second secret must be made.
        var progress = try await self.look()
        if order.number > 0 {
            try await self.begin(order, from: progress.secret)
            progress = try await self.look()
        }
        let authority = self.ports.authority
        var status = KeyStatus()
        (status.number, status.finalNumber) = (progress.secret.number, progress.secret.finalNumber)
        status.created = RFC3339.format(second: Int(progress.secret.createdAt.rawValue))
        status.pin = Hex.encode(authority.pin)
        (status.step, status.waiting) = (progress.step, progress.waiting)
        (status.without, status.problem) = self.memory.values.withLock { ($0.without.sorted(), $0.problem) }
        return status
    }

    private func begin(_ order: PeerKeyOrder, from secret: ClusterSecret) async throws(ClusterError) {
        let highest = secret.step == nil ? secret.number + 1 : secret.finalNumber
        guard order.number <= highest else {
            throw .refused(.conflict, "Number: the next key of the cluster is \(highest), not \(order.number)")
        }
        guard order.without.count <= Self.withoutMax else {
            throw .refused(.invalid, "Without: more than \(Self.withoutMax) names")
        }
        let isNew = order.number > secret.finalNumber
        if isNew {
            // Each server dates the certificates of the new CA by its own clock.
            try await self.ports.compareClocks().demandAgreement()
            try await DocumentStore(self.ports).prepareServers()
            _ = try await self.ports.view(.default, timeout: Self.answerTime)
        }
        do {
            if isNew {
                // Another order may have been faster.
                if self.secret == secret {
                    try await self.ports.adopt(secret.replacing(onlyPreparing: order.onlyPrepares))
                }
            } else if order.number == highest, secret.step == .prepared, !order.onlyPrepares {
                try await self.ports.adopt(secret.advanced())
            }
        } catch {
            throw .refused(.failed, "the leader can't store the new key: \(error)")
        }
        let present = self.secret
        self.memory.values.withLock { memory in
            memory.follow(present)
            if order.number == present.finalNumber, !order.without.isEmpty { memory.without = Set(order.without) }
        }
    }
}
