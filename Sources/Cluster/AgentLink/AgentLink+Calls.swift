import Certificates
import ClusterAPI
import FoundationEssentials
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

extension AgentLink: NodeAPI, RequestForwarder {
    public var answerer: ClusterAnswerer { .elsewhere(self) }

    /// Returns the server in use for one more call, and counts the call.
    private func server(for request: PeerRequest) -> (pool: PeerPool, server: String)? {
        self.state.withLock { state in
            guard let connections = state.connections, let server = state.server(for: request) else { return nil }
            state.calls += 1
            return (connections.pool, server)
        }
    }

    public var isAway: Bool { self.state.withLock { $0.core.isAway } }

    private var isStopping: Bool { self.state.withLock { $0.isStopping || $0.hasGivenUp } }

    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, token: "", timeout: timeout)
    }

    /// Used for this node's own registrations.
    public func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        let ticket = self.requests.begin()
        defer { self.requests.end(ticket) }
        var envelope = LogEnvelope()
        envelope.identity = identity
        envelope.command = command
        self.requests.stamp(&envelope, ticket)
        var request = PeerRequest()
        request.token = token
        request.propose.envelope = envelope
        var attempts = Attempts(now: SystemClock.now(), timeout: timeout)
        while true {
            if let (pool, server) = self.server(for: request) {
                let remaining = attempts.deadline.since(SystemClock.now())
                let outcome: ProposeOutcome
                do throws(TransportError) {
                    outcome = RefusalWire.outcome(of: try await pool.call(request, to: server, timeout: remaining))
                } catch {
                    outcome = ProposeOutcome(error)
                }
                if let result = try attempts.judge(outcome) { return result }
            }
            try await self.pause(&attempts, of: request)
        }
    }

    /// Calls that wait for a server look again.
    func wakeCalls() {
        self.state.withLock { state in
            state.changes = state.changes.next
            self.serverChanges.publish([], at: state.changes, everything: true)
        }
    }

    /// Like `Attempts.pause`, but the error says whether a server or the servers' leader is missing.
    private func pause(_ attempts: inout Attempts, of request: PeerRequest) async throws(ClusterError) {
        let (hasServer, changes): (Bool, LogIndex) = self.state.withLock {
            ($0.server(for: request) != nil, $0.changes)
        }
        if !hasServer, !self.isStopping {
            _ = await self.serverChanges.wait(for: [], after: changes, timeout: attempts.end.since(SystemClock.now()))
            if self.state.withLock({ $0.server(for: request) != nil }), !Task.isCancelled,
                SystemClock.now() < attempts.end
            {
                return
            }
        }
        if self.isStopping { throw attempts.interruption }
        do throws(ClusterError) {
            try await attempts.pause(at: SystemClock.now())
        } catch .noLeader {
            throw self.serverInUse.isEmpty ? self.withoutServer : .noLeader
        }
    }

    public func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
    ) async throws(ClusterError) -> PeerHTTPResponse {
        let numbered = self.numbered(request, retry)
        defer { self.end(numbered.ticket, retry: numbered.retry) }
        let attempts = Attempts(now: SystemClock.now(), timeout: timeout)
        return try Self.http(try await self.exchange(numbered.call, attempts, retry: numbered.retry))
    }

    /// The first attempt needs no task.
    public func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<PeerHTTPResponse, ClusterError>) -> Void
    ) {
        let numbered = self.numbered(request, retry)
        let attempts = Attempts(now: SystemClock.now(), timeout: timeout)
        let finish: @Sendable (Result<PeerHTTPResponse, ClusterError>) -> Void = { result in
            self.end(numbered.ticket, retry: numbered.retry)
            completion(result)
        }
        let goOn: @Sendable (Result<PeerResponse, TransportError>?) -> Void = { first in
            inTask(finish) { () async throws(ClusterError) in
                try Self.http(
                    try await self.exchange(numbered.call, attempts, retry: numbered.retry, after: first))
            }
        }
        guard let (pool, server) = self.server(for: numbered.call),
            let connection = try? pool.connection(to: server, for: numbered.call.traffic)
        else {
            return goOn(nil)
        }
        let time = Duration.nanoseconds(Int64(clamping: attempts.deadline.since(SystemClock.now()).rawValue))
        connection.call(self.noting(historyIn: numbered.call), timeout: time) { result in
            if case .success(let response) = result, response.error.isEmpty, case .http(let answer) = response.kind {
                return finish(.success(answer))
            }
            goOn(result)
        }
        if retry == .read { connection.writeIfManyWait() }
    }

    private func numbered(
        _ request: PeerHTTPRequest, _ retry: ForwardRetry
    ) -> (call: PeerRequest, ticket: RequestTracker.Ticket?, retry: ForwardRetry) {
        var call = PeerRequest()
        call.http = request
        // A client's own number stays unchanged, because the client may send the same request to another address.
        if request.client != 0 { return (call, nil, .numbered) }
        let ticket = retry == .numbered ? self.requests.begin() : nil
        if let ticket { self.requests.stamp(&call.http, ticket) }
        if retry == .never { self.state.withLock { $0.singleAttempts += 1 } }
        return (call, ticket, retry)
    }

    private func end(_ ticket: RequestTracker.Ticket?, retry: ForwardRetry) {
        if let ticket { self.requests.end(ticket) }
        if retry == .never { self.state.withLock { $0.singleAttempts -= 1 } }
    }

    private static func http(_ response: PeerResponse) throws(ClusterError) -> PeerHTTPResponse {
        guard case .http(let answer) = response.kind else {
            throw .refused(.failed, "the server's response can't be read")
        }
        return answer
    }

    public func forward(
        dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
    ) async throws(ClusterError) -> [UInt8] {
        var call = PeerRequest()
        call.token = token
        call.dns.packet = .init(packet)
        call.dns.tcp = overTCP
        call.dns.client = .init(client)
        call.dns.settings = .init(settings)
        // Resolvers give up after a few seconds, so a later answer would be useless.
        let response = try await self.exchange(call, timeout: .seconds(4))
        guard case .dns(let answer) = response.kind else {
            throw .refused(.failed, "the server's response can't be read")
        }
        return [UInt8](answer.packet)
    }

    /// Sends a read to the server in use, and to the next one if that is lost.
    private func exchange(_ request: PeerRequest, timeout: Nanoseconds) async throws(ClusterError) -> PeerResponse {
        try await self.exchange(request, Attempts(now: SystemClock.now(), timeout: timeout), retry: .read)
    }

    /// - Parameter first: the outcome of an attempt that was already made.
    private func exchange(
        _ request: PeerRequest, _ attempts: Attempts, retry: ForwardRetry,
        after first: Result<PeerResponse, TransportError>? = nil
    ) async throws(ClusterError) -> PeerResponse {
        var attempts = attempts
        var first = first
        while true {
            // A resolver that gets a failure at once can ask another name server in time.
            if case .dns = request.kind, self.isAway { throw self.withoutServer }
            var outcome = first
            first = nil
            if outcome == nil, let (pool, server) = self.server(for: request) {
                let remaining = attempts.deadline.since(SystemClock.now())
                do throws(TransportError) {
                    outcome = .success(
                        try await pool.call(self.noting(historyIn: request), to: server, timeout: remaining))
                } catch {
                    outcome = .failure(error)
                }
            }
            switch outcome {
            case .failure(let error):
                try attempts.judge(error, retry: retry, at: SystemClock.now(), text: "\(error)")
                if case .timedOut = error, attempts.timeoutMeansBusy, SystemClock.now() >= attempts.end,
                    !self.serverInUse.isEmpty
                {
                    throw .overloaded(leaderOnly: false)
                }
            case .success(let response):
                guard attempts.isFinal(response) else { break }
                if response.error.isEmpty { return response }
                // A server that is still starting can't answer these requests yet.
                if response.failureKind == .tooMany { throw .overloaded(leaderOnly: false) }
                if response.failureKind != .unavailable {
                    throw RefusalWire.refusal(response)
                }
            case nil: break
            }
            try await self.pause(&attempts, of: request)
        }
    }

    /// The server may not know that its history is new, for example if its disk was set back.
    private func noting(historyIn request: PeerRequest) -> PeerRequest {
        guard self.newHistory?.doubtsIndexes(at: SystemClock.now()) == true, case .http = request.kind else {
            return request
        }
        var request: PeerRequest = request
        request.http.headers.append(PeerHeader(ForwardedHeader.newHistory, "true"))
        return request
    }

    public var newHistory: NewHistory? { self.state.withLock { $0.core.newHistory } }

    /// Not nil for some minutes after the servers have gone back within their history.
    public var rollback: (from: LogIndex, to: LogIndex)? {
        self.state.withLock {
            $0.core.newHistory?.doubtsIndexes(at: SystemClock.now()) == true ? $0.core.rollback : nil
        }
    }

    public func observeHistory(_ observer: @escaping @Sendable () -> Void) {
        self.observe { if $0 == .newHistory { observer() } }
    }

    /// Tells of a change of rights before a view shows anything later. `observer` must return quickly.
    public func observeRights(_ observer: @escaping @Sendable (UInt64) -> Void) { self.views.observeRights(observer) }

    public var coordinate: Coordinate? { self.coordinates.coordinate }
    /// Full syncs and repeated reports come this many times as far apart as in a small cluster: 5 from about 8,000 agents on.
    public var intervalFactor: UInt64 {
        min(1 + self.state.withLock { $0.core.spreadTime }.rawValue / 2_000_000_000, 5)
    }
    public var otherDatacenters: [String] { self.state.withLock { $0.datacenters } }
    public var peerNames: [String] { self.state.withLock { $0.peers } }
    public var primaryDatacenter: String? { self.state.withLock { $0.primary.isEmpty ? nil : $0.primary } }

    public var isInCatalog: Bool { self.state.withLock { $0.core.isInCatalog } }
    /// True once a server has had this node as failed when this process asked for a lease.
    public var hasFailed: Bool { self.state.withLock { $0.hasFailed } }

    /// True if the last lease has announced a `RemovalOrder`.
    public var hasRemovals: Bool { self.state.withLock { $0.hasRemovals } }

    public func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        do throws(ClusterError) {
            return try await self.views.view(of: topic, timeout: timeout)
        } catch .noServers {
            throw self.withoutServer
        }
    }

    public func hasSpareRoom(for topic: ViewTopic) -> Bool { self.views.hasSpareRoom(for: topic) }

    public func hasRoomToWatch(_ topic: ViewTopic) -> Bool { self.views.hasRoomToWatch(topic) }

    public func readyView(of topic: ViewTopic) -> TopicView? { self.views.readyView(of: topic) }

    public func confirmView(of topic: ViewTopic) async { await self.views.confirm(topic) }

    public func waitForChange(
        of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        try await self.views.waitForChange(of: topic, after: index, timeout: timeout)
    }

    /// Sends one request to the server in use, without a retry. Returns any answer.
    func ask(_ request: PeerRequest, timeout: Nanoseconds) async throws(ClusterError) -> PeerResponse {
        guard let (pool, server) = self.server(for: request) else { throw self.withoutServer }
        do throws(TransportError) {
            return try await pool.call(request, to: server, timeout: timeout)
        } catch {
            throw .outcomeUnknown("\(error)")
        }
    }

    /// The number of topics that this agent follows, and the size of their rows in bytes.
    public var viewSize: (views: Int, bytes: Int) { self.views.size }

    /// Returns a node's entries in the catalog.
    public func nodeCatalog(_ name: String) async throws(ClusterError) -> PeerNodeCatalog {
        var call = PeerRequest()
        let known: PeerNodeCatalog = self.state.withLock { $0.catalog }
        (call.nodeCatalog.node, call.nodeCatalog.digest) = (name, known.digest)
        let response = try await self.exchange(call, timeout: .seconds(10))
        guard case .nodeCatalog(let answer) = response.kind else {
            throw .refused(.failed, "the server's response can't be read")
        }
        if !answer.digest.isEmpty, answer.digest == known.digest { return known }
        self.state.withLock { $0.catalog = answer }
        return answer
    }

    /// Sends the outputs to the server in use without a retry. The caller sends failed ones with the next report.
    public func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted {
        var call = PeerRequest()
        call.outputs.outputs = outputs
        let response = try await self.ask(call, timeout: .seconds(5))
        if case .outputs(let noted) = response.kind, response.error.isEmpty { return noted }
        if response.failureKind == .tooMany || response.failureKind == .unavailable {
            throw .overloaded(leaderOnly: false)
        }
        throw RefusalWire.refusal(response)
    }

    /// Removes this node and everything on it from the catalog.
    public func deregisterNode() async throws(ClusterError) {
        var command = LogCommand()
        command.deregister.node = self.identity.nodeName
        _ = try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(5))
    }

    /// The seconds until this node's certificate expires. Negative after that, nil without a certificate.
    public var certificateExpiry: Int64? {
        self.state.withLock { $0.connections }.map {
            $0.security.credentials.expiry.rawValue - UnixSeconds.now().rawValue
        }
    }

    /// Nil without a certificate.
    public var certificateTimes: (notBefore: UnixSeconds, notAfter: UnixSeconds)? {
        self.state.withLock { $0.connections }.map {
            ($0.security.credentials.notBefore, $0.security.credentials.expiry)
        }
    }

    /// The servers that this agent knows.
    public var serverAddresses: [String] { self.state.withLock { $0.core.candidates.addresses.sorted() } }
    /// The number of calls to servers since the start, without those that keep the lease.
    public var callCount: UInt64 { self.state.withLock { $0.calls } }
    /// The address of the server in use, or "".
    public var serverInUse: String { self.state.withLock { $0.server ?? "" } }
}
