import ClusterAPI
import Federation
import FoundationEssentials
import Logging
import NodeParts
import Protocol
import Registry
import Transport
import Units

// The side that has used the token. Each of its servers pulls from one server of the peer, and its leader also pushes.
extension Channel {
    /// Runs until cancelled.
    func dial() async {
        var dialed: Set<String> = []
        while !Task.isCancelled {
            let addresses: Set<String> = Set(self.record.link?.addresses ?? [])
            for address in exchange(&dialed, with: addresses).subtracting(addresses) { self.pool.close(address) }
            let began: Instant = SystemClock.now()
            if let address = await self.choose(among: addresses) {
                for other in addresses where other != address { self.pool.close(other) }
                await self.converse(with: address)
                // A load balancer may lead to another server next time.
                self.pool.close(address)
            }
            await Self.pause((began + .milliseconds(500)).since(SystemClock.now()))
        }
    }

    /// The first address at which a server with a quorum responds.
    private func choose(among addresses: Set<String>) async -> String? {
        let (found, failures): (String?, [String]) = await Link.first(of: Array(addresses)) { try await self.greet($0) }
        // A server that has refused says more than one that is down.
        if found == nil { self.with { $0.failure = failures.max { $0.utf8.count < $1.utf8.count } ?? "" } }
        return found
    }

    /// Returns at the first failure. Greetings have their own connection, so they tell a silent server from a slow line.
    private func converse(with address: String) async {
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    while true {
                        try await Task.sleep(for: .seconds(1))
                        try await self.greet(address)
                    }
                }
                group.addTask {
                    while !Task.isCancelled {
                        try await self.pull(from: address)
                        await self.waitForTurn()
                    }
                }
                group.addTask { await self.push(to: address) }
                defer { group.cancelAll() }
                try await group.next()
            }
        } catch {
            self.with { $0.failure = "\(error)" }
            await self.waitForTurn()
        }
    }

    private func pull(from address: String) async throws(ClusterError) {
        var (request, offset): (PeerRequest?, Int) = (PeerMethod.pull.request(self.imports.digest), 0)
        while let next = request {
            let response: PeerHTTPResponse = try await self.call(next, at: address)
            request = response.headers.first.map { PeerMethod.rest.request($0.value) }
            try await self.take(fromPeer: response.body, at: offset, isLast: request == nil)
            offset += response.body.count
        }
    }

    /// - Returns: the digest of the peer's rows.
    private func send(_ difference: [UInt8], to address: String) async throws(ClusterError) -> String {
        var digest = Data()
        for offset in stride(from: 0, to: difference.count, by: Parcels.partBytes) {
            let part: ArraySlice<UInt8> = difference[offset...].prefix(Parcels.partBytes)
            let method: PeerMethod = part.endIndex == difference.count ? .push : .part
            digest = try await self.call(method.request(String(offset), body: Array(part)), at: address).body
        }
        return String(decoding: digest.prefix(32), as: UTF8.self)
    }

    private func push(to address: String) async {
        var digest: String?
        while !Task.isCancelled {
            var failure: String = ""
            do throws(ClusterError) {
                if self.ports.isLeader {
                    digest = try await self.send(self.exports(since: digest), to: address)
                } else {
                    digest = nil
                }
            } catch {
                (digest, failure) = (nil, Task.isCancelled ? "" : "the exports don't arrive: \(error)")
            }
            self.with { $0.pushFailure = failure }
            if digest == nil { await Self.pause(.milliseconds(250)) }
            await self.waitForTurn()
        }
    }

    private func greet(_ address: String) async throws(ClusterError) {
        let record: PeeringRecord = self.record
        let own: PeerFacts? =
            self.ports.isLeader ? self.ports.currentView.map { self.ports.facts(for: record, in: $0.registry) } : nil
        let request: PeerRequest = PeerMethod.hello.request(record.peerID, body: own.map(LinkJSON.bytes) ?? [])
        guard let facts: PeerFacts = LinkJSON.value(try await self.call(request, at: address, isSmall: true).body)
        else {
            throw .notAccepted("the response of \(address) can't be read")
        }
        if own != nil { await self.learn(facts) }
    }

    private func call(_ request: PeerRequest, at address: String, isSmall: Bool = false) async throws(ClusterError)
        -> PeerHTTPResponse
    {
        let response: PeerResponse
        do throws(TransportError) {
            let connection: PeerConnection =
                try isSmall ? self.pool.connection(to: address) : self.pool.connection(to: address, for: .clients)
            response = try await connection.call(request, timeout: .seconds(isSmall ? 4 : 30))
        } catch {
            if case .refused(_, _, .removed) = error {
                await self.endIfDeleted(at: address)
                throw .notAccepted(
                    "\(address) has no open peering for this cluster's key: run serai peering list there, or use a new token"
                )
            }
            if case .timedOut(sent: true) = error { self.pool.close(address) }
            throw .notAccepted(error.text(at: address).shownOfPeer)
        }
        if response.error.isEmpty { return response.http }
        if isSmall { self.pool.close(address) }
        throw .notAccepted("\(address): \(response.error.shownOfPeer)")
    }

    /// The refusal may come from a server that lags behind. Only a linearizable read counts.
    private func endIfDeleted(at address: String) async {
        guard self.ports.isLeader, let link = self.record.link else { return }
        let exists: Bool? = try? await self.ports.visit(
            link, at: address, PeerMethod.exists.request(link.id), timeout: .seconds(4))
        guard exists == false else { return }
        let name: String = self.record.name
        // The write closes this channel and cancels its task, so the line comes first.
        let wasLogged: Bool = self.with { exchange(&$0.hasLoggedEnd, with: true) }
        if !wasLogged {
            self.log.logger.notice("a peer has deleted its peering", metadata: ["peer": "\(name)"])
        }
        let failure: String? = await self.ports.change(self.record, by: Place.of(peer: name)) { record, _ in
            record.end()
        }
        if let failure { self.log.warn(.end, of: name, "the peer has deleted it, but that was not stored: \(failure)") }
    }
}
