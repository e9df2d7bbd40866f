import Logging
import Protocol
import Synchronization
import Transport
import Units

// How an agent finds its servers. It uses the configured addresses, whose names are resolved at each attempt, and the
// addresses that the cluster last reported. The latter are stored for the next start.
extension AgentLink {
    func drop(_ server: String, _ wire: Wire) {
        wire.pool.close(server)
        self.state.withLock { if $0.server == server { $0.server = nil } }
    }

    /// How long a former server may still answer pending requests.
    private static let farewell = Nanoseconds.seconds(10)
    /// The time until the next server is asked, even if the previous one has not answered yet.
    private static let headStart = Nanoseconds.milliseconds(50)

    /// `former` stays in use until another server is found. After that, it may still answer pending requests.
    func findServer(_ wire: Wire, insteadOf former: String? = nil) async {
        let (lost, candidates) = self.state.withLock { state in
            defer { state.lost = nil }
            if state.searchBegan == nil { state.searchBegan = SystemClock.now() }
            return (state.lost, state.candidates.addresses)
        }
        // This ends the calls that wait for the lost connection.
        if let lost { wire.pool.close(lost) }
        let before = Set(wire.pool.addresses)
        let asked = Asked()
        let found = await withTaskGroup(of: String?.self, returning: String?.self) { group in
            for (position, candidate) in candidates.enumerated() where candidate != former {
                group.addTask {
                    try? await Task.sleep(nanoseconds: Self.headStart.rawValue * UInt64(position))
                    return await self.serverOfUse(at: candidate, wire, insteadOf: former, asked)
                }
            }
            for await found in group {
                guard let found else { continue }
                group.cancelAll()
                return found
            }
            return nil
        }
        for place in asked.places.withLock({ $0 }) where place != found && !before.contains(place) {
            wire.pool.close(place)
        }
        guard let found else { return await self.pauseBetweenSearches() }
        self.state.withLock { state in
            state.server = found
            state.searchBegan = nil
        }
        self.views.serverChanged()
        self.logger.info("using a server", metadata: ["address": "\(found)"])
        if let former { self.retire(former, wire) }
    }

    private final class Asked: Sendable {
        let places = Mutex<Set<String>>([])
    }

    /// Returns the first server behind a name that accepts the lease, or nil.
    private func serverOfUse(
        at candidate: String, _ wire: Wire, insteadOf former: String?, _ asked: Asked
    ) async -> String? {
        if Task.isCancelled { return nil }
        self.state.withLock { $0.candidates.asked(candidate) }
        for place in await Places.of([candidate]).found where place != former && !Task.isCancelled {
            // Two names may lead to the same server.
            guard asked.places.withLock({ $0.insert(place).inserted }) else { continue }
            if case .kept = await self.keepLease(wire, at: place) { return place }
        }
        return nil
    }

    /// Usually another server takes over within moments. If all servers stay away, the pause becomes longer and random,
    /// so that not all agents ask ten times a second, or all at once when the servers return.
    private func pauseBetweenSearches() async {
        let began = self.state.withLock { $0.searchBegan } ?? SystemClock.now()
        let isLong = SystemClock.now() > began + .seconds(5)
        let failure = self.state.withLock { state -> String? in
            guard isLong, !state.isSearchReported, !state.isStopping, state.refusals.isEmpty else { return nil }
            state.isSearchReported = true
            return state.lastFailure
        }
        if let failure {
            self.logger.warning(
                "no server can be used: proxies and stale reads get no changes", metadata: ["reason": "\(failure)"])
        }
        try? await Task.sleep(nanoseconds: isLong ? .random(in: 500_000_000...1_000_000_000) : 100_000_000)
    }

    private func retire(_ server: String, _ wire: Wire) {
        Task { [weak self] in
            try? await Task.sleep(nanoseconds: Self.farewell.rawValue)
            guard let self else { return }
            // The server may be in use again.
            if self.state.withLock({ $0.server != server }) { wire.pool.close(server) }
        }
    }

    func learnServers(_ wire: Wire, from server: String) async {
        var request = PeerRequest()
        request.status = PeerStatus()
        let response = await wire.pool.ask(request, of: server, timeout: .seconds(2))
        if case .status(let status) = response?.kind { self.learn(Array(status.peers.prefix(32))) }
    }

    /// Stores the servers' addresses that the cluster reports.
    func learn(_ servers: [String]) {
        let servers = servers.sorted()
        let isNews = self.state.withLock { state in
            state.candidates.learn(servers.shuffled())
            if servers.isEmpty || state.written == servers { return false }
            state.written = servers
            return true
        }
        guard isNews else { return }
        let directory = self.settings.dataDirectory
        Task {
            do {
                try await self.files.run { try AgentFiles.save(servers: servers, in: directory) }
            } catch {
                self.logger.debug("the servers' addresses could not be saved", metadata: ["reason": "\(error)"])
            }
        }
    }

    /// Connects to an address immediately. If there is a server of this agent's cluster, the address is included in
    /// later searches.
    public func join(_ address: String) async throws(TransportError) {
        let places = try await NameLookups.shared.places(of: address, within: JoinTimes.lookup)
        var failure = TransportError.unknownHost(address, reason: "it has no address")
        for place in places {
            do throws(TransportError) {
                try await self.meet(place)
                self.state.withLock { $0.candidates.give(address) }
                return
            } catch {
                failure = error
            }
        }
        throw failure
    }

    private func meet(_ place: String) async throws(TransportError) {
        guard let wire = self.state.withLock({ $0.wire }) else {
            do {
                return try await self.enter(at: [place])
            } catch let error as TransportError {
                throw error
            } catch {
                throw .joinRefused("\(error)")
            }
        }
        let isInUse = wire.pool.addresses.contains(place)
        defer { if !isInUse, self.state.withLock({ $0.server != place }) { wire.pool.close(place) } }
        var request = PeerRequest()
        request.status = PeerStatus()
        let response = try await wire.pool.call(request, to: place, timeout: JoinTimes.answer)
        if case .status(let status) = response.kind { self.learn(Array(status.peers.prefix(32))) }
    }
}

/// The time limits for a join that a user requests.
enum JoinTimes {
    static let lookup = Nanoseconds.seconds(3)
    static let answer = Nanoseconds.seconds(3)
}
