import ClusterAPI
import Dialing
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
    private static let timeout: Duration = .nanoseconds(DialSettings.peer.timeout.rawValue)

    func perform(_ job: DialJob) async -> DialOutcome<Void> {
        do {
            switch job.kind {
            case .probe:
                // Only a server with a quorum responds.
                return .answered(try await self.greet(job.address), .follower)
            case .converse: try await self.converse(with: job.address)
            case .inquire: return .inquired(isDeleted: await self.isDeleted(at: job.address))
            case .end: await self.end()
            }
            return .done
        } catch {
            let failure: DialFailure = error as? DialFailure ?? DialFailure(.declined, "\(error)")
            if job.kind == .converse, !Task.isCancelled { self.with { $0.failure = failure.text } }
            return .failed(failure)
        }
    }

    /// Runs until a pull fails.
    private func converse(with address: String) async throws {
        // A new conversation must not escape the budget that the last one has used.
        await Self.pause(self.with { $0.bytesPaid }.since(SystemClock.now()))
        async let _: Void = self.push(to: address)
        while !Task.isCancelled {
            try await self.pull(from: address)
            await self.waitForTurn()
        }
    }

    private func pull(from address: String) async throws {
        var (request, offset): (PeerRequest?, Int) = (PeerMethod.pull.request(self.imports.digest), 0)
        while let next = request {
            let response: PeerHTTPResponse = try await self.call(next, at: address)
            request = response.headers.first.map { PeerMethod.rest.request($0.value) }
            try await self.take(fromPeer: response.body, at: offset, isLast: request == nil)
            offset += response.body.count
        }
    }

    /// - Returns: the digest of the peer's rows.
    private func send(_ difference: [UInt8], to address: String) async throws(DialFailure) -> String {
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
            do {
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

    private func greet(_ address: String) async throws(DialFailure) {
        let record: PeeringRecord = self.record
        let own: PeerFacts? =
            self.ports.isLeader ? self.ports.currentView.map { self.ports.facts(for: record, in: $0.registry) } : nil
        let request: PeerRequest = PeerMethod.hello.request(record.peerID, body: own.map(LinkJSON.bytes) ?? [])
        let response: PeerHTTPResponse = try await self.call(request, at: address, isSmall: true)
        guard let facts: PeerFacts = LinkJSON.value(response.body) else {
            throw DialFailure(.declined, "the response of \(address) can't be read")
        }
        let history: PeerHistory? = PeerHistory(in: response.headers)
        guard self.accepts(history) else {
            throw DialFailure(.declined, "\(address) is a restored copy of the peer: this side waits for the original")
        }
        if self.hasMoved { self.dial() }
        if own != nil { await self.learn(facts, from: history) }
    }

    private func call(_ request: PeerRequest, at address: String, isSmall: Bool = false) async throws(DialFailure)
        -> PeerHTTPResponse
    {
        let request: PeerRequest = PeerHistory(of: self.ports).attached(to: request)
        let response: PeerResponse
        do throws(TransportError) {
            let connection: PeerConnection =
                try isSmall ? self.pool.connection(to: address) : self.pool.connection(to: address, for: .clients)
            response = try await connection.call(request, timeout: isSmall ? Self.timeout : .seconds(30))
        } catch {
            throw DialFailure(
                error.dialKind,
                error.dialKind == .disowned
                    ? "\(address) has no open peering for this cluster's key: run serai peering list there, or use a new token"
                    : error.text(at: address).shownOfPeer)
        }
        if response.error.isEmpty { return response.http }
        throw DialFailure(.declined, "\(address): \(response.error.shownOfPeer)")
    }

    /// The peer responds from a linearizable read. Only the leader asks, because it stores the end.
    private func isDeleted(at address: String) async -> Bool? {
        guard self.ports.isLeader, let link = self.record.link else { return nil }
        let request: PeerRequest = PeerHistory(of: self.ports).attached(to: PeerMethod.exists.request(link.id))
        let response: DeletionResponse? = try? await self.ports.visit(link, at: address, request, timeout: Self.timeout)
        guard let response, self.obeysDeletion(by: response.history) else { return nil }
        return response.exists.map { !$0 }
    }

    private func end() async {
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
