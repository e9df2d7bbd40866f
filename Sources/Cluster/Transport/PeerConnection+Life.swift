import Certificates
import Logging
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import NIOSSL
import Protocol
import Raft
import Sockets
import Threads
import Units

/// Connecting, greeting, disconnecting and reconnecting. Everything here except `close` runs on the connection's event loop.
extension PeerConnection {
    func start() { self.eventLoop.execute { self.connect() } }

    /// Lets a connection that waits for demand try again, as a call would.
    func demand() {
        if self.state.withLockedValue({ exchange(&$0.awaitsDemand, with: false) }) { self.start() }
    }

    /// Closes the connection permanently. Waiting calls fail with `.shutDown`, or with `.connectionLost` if they were sent.
    func close() {
        let (calls, channels) = self.state.withLockedValue { state in
            state.phase = .closed
            state.raft.removeAll()
            defer { state.channel = nil }
            return (state.calls.removeAll(), [state.channel] + state.former.values.map(\.channel))
        }
        for channel in channels { channel?.close(promise: nil) }
        for call in calls {
            call.completion(
                .failure(call.isSent ? .connectionLost(reason: "closed by this side", sent: true) : .shutDown))
        }
    }

    // MARK: An attempt

    private func connect() {
        let begun = self.state.withLockedValue { state -> UInt64? in
            guard case .away = state.phase, state.isAttemptOver else { return nil }
            state.attempt += 1
            state.isAttemptOver = false
            state.channel = nil
            return state.attempt
        }
        guard let attempt = begun else { return }
        let isLinkOfDrill: Bool = self.surroundings.link != nil && self.surroundings.local.clusters?.isDrill == true
        if let refusal = isLinkOfDrill ? LinkTrust.refusalInDrill : self.surroundings.local.identities?.refusal {
            return self.attemptFailed(
                attempt, nil, .refused(address: self.address, reason: refusal.text, code: refusal.code))
        }
        let bootstrap = ClientBootstrap(group: self.eventLoop)
            .connectTimeout(self.surroundings.settings.connectTimeout.timeAmount)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.writeBufferWaterMark, value: .peer)
            .channelInitializer { self.prepare($0, attempt) }
        bootstrap.connect(toPeer: self.peerAddress).hop(to: self.eventLoop).whenComplete { result in
            switch result {
            case .success(let channel): self.connected(attempt, channel)
            case .failure(let error):
                let isRefused = SocketFailure.isRefusal(error)
                let ended = self.state.withLockedValue { isRefused ? $0.lostPeer : nil }
                let failure: TransportError = .unreachable(
                    address: self.address, reason: SocketFailure.text(error), reached: isRefused ? .machine : .nothing)
                self.attemptFailed(attempt, nil, failure)
                if let ended { self.surroundings.events(.ended(ended)) }
            }
        }
    }

    private func prepare(_ channel: any Channel, _ attempt: UInt64) -> EventLoopFuture<Void> {
        channel.eventLoop.makeCompletedFuture {
            let (contexts, peer, verification) = self.surroundings.security.handshake(link: self.surroundings.link)
            let tls = try NIOSSLClientHandler(
                context: self.surroundings.link == nil ? contexts.client : contexts.link ?? contexts.client,
                serverHostname: self.surroundings.serverName?.rawValue,
                customVerificationCallback: verification)
            try channel.pipeline.syncOperations.addHandlers(
                tls, InitiatorHandler(self, attempt: attempt, verified: peer))
        }
    }

    private func connected(_ attempt: UInt64, _ channel: any Channel) {
        let isWanted = self.state.withLockedValue { state in
            switch state.phase {
            case .closed: return false
            case .ready: return state.channel === channel
            case .away:
                guard state.attempt == attempt, !state.isAttemptOver else { return false }
                state.channel = channel
                return true
            }
        }
        if !isWanted { channel.close(promise: nil) }
    }

    /// TLS and greeting are complete. Returns false when the connection was closed meanwhile.
    func greeted(
        _ attempt: UInt64, _ channel: any Channel, _ handler: InitiatorHandler, _ peer: RemotePeer
    ) -> Bool {
        let bound = NIOLoopBound(handler, eventLoop: self.eventLoop)
        let isWanted = self.state.withLockedValue { state in
            guard Self.isCurrent(attempt, channel, state) else { return false }
            state.isAttemptOver = true
            state.channel = channel
            state.phase = .ready(bound, peer)
            state.failures = 0
            // The handler drains the queues right after this call.
            state.drainIsScheduled = true
            return true
        }
        guard isWanted else { return false }
        // Another cluster could fill the log by accepting and refusing in turn.
        let throttle: LogThrottle = self.surroundings.logThrottle
        let isNews: Bool =
            self.surroundings.link == nil
            ? throttle.isChange(to: "connected", of: self.address) : throttle.isNew("connected", of: self.address)
        self.surroundings.logger.log(
            level: isNews ? .info : .debug,
            "connected", metadata: ["address": "\(self.address)", "peer": "\(peer.identity)"])
        self.surroundings.events(.up(address: self.address, peer))
        return true
    }

    /// A report from a channel counts only while its attempt is under way and no other channel was chosen for it.
    private static func isCurrent(_ attempt: UInt64, _ channel: (any Channel)?, _ state: State) -> Bool {
        guard case .away = state.phase, state.attempt == attempt, !state.isAttemptOver else { return false }
        guard let channel, let taken = state.channel else { return true }
        return taken === channel
    }

    /// The attempt ended without a greeting. Both the channel and the code that opens it may report this; only the
    /// first report counts.
    func attemptFailed(_ attempt: UInt64, _ channel: (any Channel)?, _ error: TransportError) {
        let counts = self.state.withLockedValue { state in
            guard Self.isCurrent(attempt, channel, state) else { return false }
            state.isAttemptOver = true
            return true
        }
        if counts { self.lost(nil, reason: error.description) { _ in error } }
    }

    /// An established connection was lost.
    func connectionLost(_ peer: RemotePeer, reason: String) {
        if self.endFormer(peer, reason: reason) { return }
        self.lost(peer, reason: reason) { .connectionLost(reason: reason, sent: $0) }
    }

    private func lost(_ peer: RemotePeer?, reason: String, _ failure: (_ sent: Bool) -> TransportError) {
        let (calls, failures) = self.state.withLockedValue { state -> ([CallTable.Call], Int?) in
            if case .closed = state.phase { return ([], nil) }
            state.phase = .away
            state.drainIsScheduled = false
            state.channel = nil
            state.raft.removeAll()
            state.failures += 1
            state.lostPeer = peer
            return (state.calls.removeAll(), state.failures)
        }
        guard let failures else { return }
        // Log the first failure visibly, but not the same failure every second.
        self.surroundings.logger.log(
            level: self.surroundings.logThrottle.isNew(reason, of: self.address) ? .notice : .debug, "no connection",
            metadata: ["address": "\(self.address)", "reason": "\(reason)"])
        for call in calls { call.completion(.failure(failure(call.isSent))) }
        self.surroundings.events(.down(address: self.address, peer, reason: reason))
        self.eventLoop.scheduleTask(in: Self.backoff(failures, self.surroundings.settings)) { self.reconnect() }
    }

    private func reconnect() {
        let awaitsDemand: Bool = self.state.withLockedValue { state in
            state.awaitsDemand = self.surroundings.settings.reconnectsOnDemand && state.calls.count == 0
            return state.awaitsDemand
        }
        if !awaitsDemand { self.connect() }
    }

    /// The settings name the pauses with all of their jitter.
    private static func backoff(_ failures: Int, _ settings: TransportSettings) -> TimeAmount {
        let (first, limit): (UInt64, UInt64) = (settings.backoffMin.rawValue / 2, settings.backoffMax.rawValue / 2)
        return Backoff(from: Nanoseconds(first), to: Nanoseconds(limit), jitter: 1).pause(after: failures).timeAmount
    }

    // MARK: Replacing a channel

    /// Opens a new channel, because one end has a certificate of another CA. New calls wait for it. The old channel still
    /// brings the answers to those that were sent on it. Nobody gets an event that the peer is down.
    func renew(_ peer: RemotePeer) {
        let isInUse = self.state.withLockedValue { state in
            guard case .ready(_, let current) = state.phase, current.connection == peer.connection,
                let channel = state.channel
            else { return false }
            let earlier = Set(state.former.values.flatMap(\.calls))
            state.former[peer.connection] = (channel, state.calls.sent.filter { !earlier.contains($0) })
            (state.phase, state.channel, state.drainIsScheduled) = (.away, nil, false)
            return true
        }
        guard isInUse else { return }
        self.connect()
        self.closeFormer(peer, by: .now() + self.surroundings.settings.farewell.timeAmount)
    }

    /// Closes a replaced channel when its calls are answered, or at the deadline. Calls that take longer wait for a change,
    /// and their callers repeat them.
    private func closeFormer(_ peer: RemotePeer, by deadline: NIODeadline) {
        self.eventLoop.scheduleTask(in: .milliseconds(250)) {
            let former = self.state.withLockedValue { state in
                state.former[peer.connection].map { ($0.channel, $0.calls.contains(where: state.calls.contains)) }
            }
            guard let (channel, hasCalls) = former else { return }
            if hasCalls, .now() < deadline { return self.closeFormer(peer, by: deadline) }
            channel.close(promise: nil)
        }
    }

    /// - Returns: false if the peer's channel was not replaced.
    private func endFormer(_ peer: RemotePeer, reason: String) -> Bool {
        let completions = self.state.withLockedValue { state in
            state.former.removeValue(forKey: peer.connection)?.calls.compactMap { state.calls.answered($0) }
        }
        for completion in completions ?? [] { completion(.failure(.connectionLost(reason: reason, sent: true))) }
        return completions != nil
    }

    // MARK: Answers

    func answered(_ number: UInt64, _ response: PeerResponse) {
        let completion = self.state.withLockedValue { $0.calls.answered(number) }
        completion?(.success(response))
    }
}
