import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Sockets
import Synchronization
import Transport
import Units

// Where an agent looks for its servers: at the configured addresses, at those that the cluster last reported, and at those that
// a search finds if these fail. The reported ones are stored for the next start.
extension AgentLink {
    func findCandidates() {
        guard let found = self.settings.search?.look(logger: self.logger).addresses else { return }
        self.state.withLock { state in
            state.core.candidates.find(found)
            state.heardServers = []
        }
    }

    /// Stores the servers' addresses that the cluster reports.
    func learn(_ servers: [String]) {
        let servers = servers.sorted()
        let isNews = self.state.withLock { state in
            state.core.candidates.learn(servers.shuffled())
            state.heardServers = servers
            if servers.isEmpty || state.written == servers { return false }
            state.written = servers
            return true
        }
        if isNews { self.saveServers() }
    }

    func learn(shutOut: [NodeID]) {
        guard self.generations.ignored != shutOut else { return }
        self.generations.ignored = shutOut
        self.saveServers()
    }

    private func saveServers() {
        self.store("the servers' addresses", failureLevel: .warning) {
            try AgentFiles.save(
                servers: self.state.withLock { $0.written }, shutOut: self.generations.ignored,
                in: self.settings.dataDirectory)
        }
    }

    /// Stores the recovery that this agent has heard of, so that it never goes back to a server from before it.
    func storeGeneration() {
        let stored = GenerationFiles(in: self.settings.dataDirectory)
        self.store(self.generations.newest?.description ?? "a generation", failureLevel: .error) {
            if let newest = self.generations.newest { try stored.write(newest, to: .newest) }
        }
        guard let heard = self.generations.newest else { return }
        self.logger.notice("this agent follows \(heard), and no longer uses the servers that it has declared lost")
        self.state.withLock { $0.core.candidates.give(heard.survivor.address) }
    }

    /// Writes in the background. `stop` waits for it.
    func store(_ subject: String, failureLevel: Logger.Level, _ write: @escaping @Sendable () throws -> Void) {
        @Sendable func report(_ error: any Error) {
            self.logger.log(level: failureLevel, "a restart will forget \(subject)", metadata: ["reason": "\(error)"])
        }
        let refusal: ClusterError? = self.files?.post { do { try write() } catch { report(error) } }
        // A greeting may arrive after the stop. The agent has not acted on it, so it has nothing to remember.
        if let refusal, refusal != .shuttingDown { report(refusal) }
    }

    /// Connects to an address immediately. If there is a server of this agent's cluster, the address is included in
    /// later searches.
    public func join(_ address: String) async throws(TransportError) {
        let places = try await NameLookups.shared.places(of: address, within: JoinTimes.lookup)
        var failure = TransportError.unknownHost(address, reason: "it has no address")
        for place in places {
            do throws(TransportError) {
                try await self.meet(place)
                self.state.withLock { $0.core.candidates.give(address) }
                return
            } catch {
                failure = error
            }
        }
        throw failure
    }

    private func meet(_ place: String) async throws(TransportError) {
        guard self.state.withLock({ $0.connections != nil }) else {
            do {
                return try await self.enter(at: [place])
            } catch let error as TransportError {
                throw error
            } catch {
                throw .joinRefused("\(error)")
            }
        }
        var request = PeerRequest()
        request.status = PeerStatus()
        let response = try await self.call(request, at: place, timeout: JoinTimes.answer)
        if case .status(let status) = response.kind { self.learn(Array(status.peers.prefix(32))) }
    }

    /// The servers that the cluster last reported, and the one in use. Before that, those of the configuration.
    public var otherServers: [String] {
        self.state.withLock { state in
            let inUse: [String] = state.server.map { [$0] } ?? []
            return Set((state.written.isEmpty ? state.core.candidates.addresses : state.written) + inUse).sorted()
        }
    }

    private func withoutCertificate(at address: String) -> TransportError {
        let failure: TransportError? = self.state.withLock { $0.joinFailure }
        guard case .refused(_, let reason, let code) = failure else {
            return failure ?? .refused(address: address, reason: "this agent has not joined the cluster yet")
        }
        return .refused(address: address, reason: reason, code: code == .dates || code == .unable ? code : .notJoined)
    }

    /// Calls any server. A connection that is opened for this is closed after the last such call.
    public func call(
        _ request: PeerRequest, at address: String, timeout: Nanoseconds
    ) async throws(TransportError) -> PeerResponse {
        guard let connections = self.state.withLock({ $0.connections }) else {
            throw self.withoutCertificate(at: address)
        }
        let isExtra: Bool = self.state.withLock { state in
            if state.extraCalls[address] == nil, connections.pool.addresses.contains(address) { return false }
            state.extraCalls[address, default: 0] += 1
            return true
        }
        defer {
            let isLast: Bool = self.state.withLock { state in
                if isExtra { state.extraCalls[address] = state.extraCalls[address].flatMap { $0 > 1 ? $0 - 1 : nil } }
                return isExtra && state.extraCalls[address] == nil && state.server != address
            }
            if isLast { connections.pool.close(address) }
        }
        return try await connections.pool.call(request, to: address, timeout: timeout)
    }
}
