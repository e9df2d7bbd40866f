import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Transport
import Units

/// The server's parts that a router needs: its replica, the published state, and the connection to the leader.
public protocol RouterPorts: AnyObject, Sendable {
    var nodeID: NodeID { get }
    var surroundings: ClusterSurroundings { get }
    var requests: RequestTracker { get }
    var watches: WatchHub { get }
    var isStopping: Bool { get }
    /// False when the replica has not started or has stopped. Then it accepts no requests.
    var isRunning: Bool { get }
    /// The leader, as far as this server knows.
    var leader: (member: Member, isSelf: Bool)? { get }

    /// The currently published state. With `mustBeReady`, nil until this server may show its state.
    func view(mustBeReady: Bool) -> ReadView?
    /// Passes an item to the replica. Returns false if it was not accepted. Then there is no reply.
    func ask(_ item: LoopItem) -> Bool
    /// Sends a write to the leader. It is cancelled with an error as soon as another server is known to be the leader.
    func forward(
        _ request: PeerRequest, to leader: Member, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<PeerResponse, TransportError>) -> Void)
    /// Called when a request has failed because there was no leader or no majority.
    func fullDisks() async -> [FullDisk]
    /// Nil when there was no answer, or when the answer reports an error.
    func call(_ request: PeerRequest, of member: Member, timeout: Nanoseconds) async -> PeerResponse?
}

/// Executes requests at this server's replica or at the leader's, and retries them as long as that may help. It
/// implements `ServerAPI`.
///
/// The fast paths, for a write and for a state to read from, make their first attempt on the caller's thread. The
/// thread that gets the outcome sends the answer. A task for further attempts is created only if the first one fails.
public struct RequestRouter<Ports: RouterPorts>: Sendable {
    private let ports: Ports

    public init(_ ports: Ports) { self.ports = ports }

    // MARK: - Writes

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?,
        by author: WriteAuthor? = nil, completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        var envelope = LogEnvelope()
        envelope.identity = identity
        envelope.originNode = self.ports.nodeID.rawValue
        envelope.command = command
        if let number {
            envelope.client = number.client
            envelope.sequence = number.sequence
            envelope.lowestOutstanding = number.lowestOutstanding
            return self.replicate(envelope, by: author, timeout: timeout, completion: completion)
        }
        let requests = self.ports.requests
        let ticket = requests.begin()
        requests.stamp(&envelope, ticket)
        self.replicate(envelope, by: author, timeout: timeout) { result in
            requests.end(ticket)
            completion(result)
        }
    }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?
    ) async throws(ClusterError) -> LogResult {
        try await Self.waiting {
            self.propose(command, identity: identity, timeout: timeout, number: number, completion: $0)
        }
    }

    /// Retries until the command is applied, always with the same client and sequence numbers.
    public func replicate(
        _ envelope: LogEnvelope, by author: WriteAuthor? = nil, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await Self.waiting { self.replicate(envelope, by: author, timeout: timeout, completion: $0) }
    }

    private func replicate(
        _ envelope: LogEnvelope, by author: WriteAuthor?, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        let attempts = Attempts(now: self.ports.surroundings.now(), timeout: timeout)
        self.attempt(envelope, by: author, deadline: attempts.deadline) { outcome in
            if case .applied(let result)? = outcome { return completion(.success(result)) }
            self.inTask(completion) { () async throws(ClusterError) in
                try await self.replicate(envelope, by: author, attempts, after: outcome)
            }
        }
    }

    /// - Parameter outcome: the result of the previous attempt. Nil when there was no leader.
    private func replicate(
        _ envelope: LogEnvelope, by author: WriteAuthor?, _ attempts: Attempts, after outcome: ProposeOutcome?
    ) async throws(ClusterError) -> LogResult {
        var attempts = attempts
        var outcome = outcome
        while true {
            do throws(ClusterError) {
                if let known = outcome, let result = try attempts.judge(known) { return result }
            } catch {
                throw await self.explained(error)
            }
            try await self.pause(&attempts)
            let deadline = attempts.deadline
            outcome = await withCheckedContinuation { continuation in
                self.attempt(envelope, by: author, deadline: deadline) { continuation.resume(returning: $0) }
            }
        }
    }

    /// Makes one attempt, here or at the leader. Nil when no leader is known.
    private func attempt(
        _ envelope: LogEnvelope, by author: WriteAuthor?, deadline: Instant,
        completion: @escaping @Sendable (ProposeOutcome?) -> Void
    ) {
        guard let leader = self.ports.leader else { return completion(nil) }
        if !leader.isSelf {
            return self.forward(envelope, by: author, to: leader.member, deadline: deadline, completion)
        }
        if !self.ports.ask(.propose(envelope, by: author, deadline: deadline, reply: completion)) {
            completion(.refused(self.notTaken, mayApply: false))
        }
    }

    /// The reason why the replica did not accept a request: it is not running, or its queue is full.
    var notTaken: RefusalReason { self.ports.isRunning ? .overloaded : .notLeader(nil) }

    private func forward(
        _ envelope: LogEnvelope, by author: WriteAuthor?, to member: Member, deadline: Instant,
        _ completion: @escaping @Sendable (ProposeOutcome?) -> Void
    ) {
        var request = PeerRequest()
        request.propose.envelope = envelope
        if let author { request.token = author.token }
        let timeout = deadline.since(self.ports.surroundings.now())
        self.ports.forward(request, to: member, timeout: timeout) { result in
            switch result {
            case .success(let response): completion(RefusalWire.outcome(of: response))
            case .failure(let error): completion(ProposeOutcome(error))
            }
        }
    }

    /// Executes a write that another server forwarded, with one attempt at this server's replica.
    public func answer(
        _ envelope: LogEnvelope, by author: WriteAuthor? = nil, reply: @escaping @Sendable (PeerResponse) -> Void
    ) {
        let deadline = self.ports.surroundings.now() + .seconds(30)
        let taken = self.ports.ask(
            .propose(envelope, by: author, deadline: deadline) { reply(RefusalWire.response(to: $0)) })
        if !taken { reply(RefusalWire.response(to: self.notTaken, mayApply: false)) }
    }

    // MARK: - Reads

    public func view(
        _ consistency: Consistency, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void
    ) {
        let attempts = Attempts(now: self.ports.surroundings.now(), timeout: timeout)
        self.look(consistency, deadline: attempts.deadline) { found in
            if let found { return completion(found) }
            self.inTask(completion) { () async throws(ClusterError) in try await self.view(consistency, attempts) }
        }
    }

    public func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        try await Self.waiting { self.view(consistency, timeout: timeout, completion: $0) }
    }

    private func view(_ consistency: Consistency, _ attempts: Attempts) async throws(ClusterError) -> ReadView {
        var attempts = attempts
        while true {
            // A stopping server will not find a leader anymore. A read that waits for one would delay the end of the process.
            if self.ports.isStopping { throw .noLeader }
            try await self.pause(&attempts)
            let deadline = attempts.deadline
            let found = await withCheckedContinuation { continuation in
                self.look(consistency, deadline: deadline) { continuation.resume(returning: $0) }
            }
            if let found { return try found.get() }
        }
    }

    /// Makes one attempt. Nil when another one may help.
    private func look(
        _ consistency: Consistency, deadline: Instant,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>?) -> Void
    ) {
        let ports = self.ports
        if consistency == .stale { return completion(ports.view(mustBeReady: true).map { .success($0) }) }
        let taken = ports.ask(
            .read(deadline: deadline) { outcome in
                switch outcome {
                case .readable: completion(ports.view(mustBeReady: false).map { .success($0) })
                case .refused(.overloaded): completion(.failure(.overloaded(leaderOnly: false)))
                case .refused: completion(nil)
                }
            })
        if !taken { completion(ports.isRunning ? .failure(.overloaded(leaderOnly: false)) : nil) }
    }

    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        if self.ports.isStopping { throw .shuttingDown }
        guard await self.ports.watches.wait(for: watches, after: index, timeout: timeout) else {
            throw .overloaded(leaderOnly: false)
        }
    }

    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<Void, ClusterError>) -> Void
    ) -> @Sendable () -> Void {
        if self.ports.isStopping {
            completion(.failure(.shuttingDown))
            return {}
        }
        let end = self.ports.watches.watch(watches, after: index, timeout: timeout) { completion(.success(())) }
        if let end { return end }
        completion(.failure(.overloaded(leaderOnly: false)))
        return {}
    }

    // MARK: - Sessions

    public func renewSession(_ id: String) async throws(ClusterError) -> Bool {
        var attempts = Attempts(now: self.ports.surroundings.now(), timeout: .seconds(10))
        while true {
            if let leader = self.ports.leader {
                let found =
                    leader.isSelf
                    ? await self.renewHere(id, deadline: attempts.deadline)
                    : await self.renew(id, at: leader.member, deadline: attempts.deadline)
                if let found { return found }
            }
            try await self.pause(&attempts)
        }
    }

    /// Nil when this attempt failed.
    private func renewHere(_ id: String, deadline: Instant) async -> Bool? {
        let outcome: RenewOutcome = await withCheckedContinuation { continuation in
            let taken = self.ports.ask(
                .renewSession(id, deadline: deadline) { continuation.resume(returning: $0) })
            if !taken { continuation.resume(returning: .refused(self.notTaken)) }
        }
        if case .renewed(let found) = outcome { return found }
        return nil
    }

    private func renew(_ id: String, at member: Member, deadline: Instant) async -> Bool? {
        var request = PeerRequest()
        request.sessionRenew.id = id
        let remaining = deadline.since(self.ports.surroundings.now())
        let response = await self.ports.call(request, of: member, timeout: remaining)
        guard case .sessionRenewed(let renewed) = response?.kind else { return nil }
        return renewed.found
    }

    /// Executes a renewal that another server forwarded.
    public func answerRenewal(of id: String) async -> PeerResponse {
        let deadline = self.ports.surroundings.now() + .seconds(5)
        guard let found = await self.renewHere(id, deadline: deadline) else {
            return RefusalWire.response(to: .notLeader(nil), mayApply: false)
        }
        var response = PeerResponse()
        response.sessionRenewed.found = found
        return response
    }

    // MARK: - Waiting

    private func pause(_ attempts: inout Attempts) async throws(ClusterError) {
        let surroundings = self.ports.surroundings
        do throws(ClusterError) {
            try await attempts.pause(at: surroundings.now(), in: surroundings)
        } catch {
            throw await self.explained(error)
        }
    }

    /// If a disk is full, adds that to the error, because otherwise nobody would look there.
    private func explained(_ error: ClusterError) async -> ClusterError {
        switch error {
        case .noLeader, .diskFull, .outcomeUnknown: error.explained(by: await self.ports.fullDisks())
        case .noServers, .notAccepted, .unavailable, .overloaded, .refused, .notAServer, .shuttingDown: error
        }
    }

    private func inTask<Value: Sendable>(
        _ completion: @escaping @Sendable (Result<Value, ClusterError>) -> Void,
        _ body: @escaping @Sendable () async throws(ClusterError) -> Value
    ) {
        Task(executorPreference: self.ports.surroundings.executor) {
            do throws(ClusterError) { completion(.success(try await body())) } catch { completion(.failure(error)) }
        }
    }

    private static func waiting<Value: Sendable>(
        _ body: (@escaping @Sendable (Result<Value, ClusterError>) -> Void) -> Void
    ) async throws(ClusterError) -> Value {
        let result = await withCheckedContinuation {
            (continuation: CheckedContinuation<Result<Value, ClusterError>, Never>) in
            body { continuation.resume(returning: $0) }
        }
        return try result.get()
    }
}
