import ClusterAPI
import Protocol
import Synchronization
import Units
import WebClient

// Tokens that Consul has, and the copy does not.
extension ServerMigration {
    private static var maxLookups: Int { 64 }

    /// Returns when the copy has the token, or at once if Consul lacks it, too.
    ///
    /// The copy alone decides if Consul fails. Client agents would take a 503 for an outage of Serai's servers.
    /// - Returns: false if too many look-ups are under way.
    public func awaitCopy(ofToken secret: String) async -> Bool {
        guard self.isActive.load(ordering: .relaxed), !secret.isEmpty,
            let client = self.state.withLock({ $0.client?.made })
        else { return true }
        let failure: ClusterError? = await self.lookUp(Secret(secret)) {
            guard self.state.withLock({ $0.isReachable }) else {
                throw ConsulFailure("Consul is unreachable or has no leader")
            }
            let response: PeerHTTPResponse = try await client.send(
                "GET", "/v1/acl/token/self", token: secret, timeout: .seconds(1))
            if response.status == 429 || response.status >= 500 {
                throw ConsulFailure("Consul responds with status \(response.status)")
            }
            if response.status == 200 { await self.catchUp() }
        }
        return failure != .overloaded(leaderOnly: false)
    }

    /// Nil unless Consul refuses the record's token, and takes this one as a management token.
    /// - Throws: if Consul could not be asked.
    func access(replacingRefusedTokenBy token: Secret, in record: MigrationRecord) async throws(ClusterError)
        -> ConsulAccess?
    {
        // Without a token, Consul's server would use its default token.
        guard !token.isEmpty, token.exposed.utf8.allSatisfy({ $0 > 0x20 }) else { return nil }
        var found: ConsulAccess?
        let failure: ClusterError? = await self.lookUp(token) {
            let old: ConsulClient = try self.client(for: record)
            do {
                try await old.demandAllRights()
            } catch let failure as ConsulFailure where failure.status == 403 {
                var access: ConsulAccess = old.access
                access.token = token
                if try await ConsulClient(addresses: record.addresses, access: access).demandAllRights() {
                    found = access
                }
            }
        }
        if let failure { throw failure }
        return found
    }

    /// Anybody can cause these requests. So their number is bounded, and only the log gets the reason of a failure.
    /// - Returns: nil if Consul has decided, also against the token.
    private func lookUp(_ token: Secret, _ body: () async throws -> Void) async -> ClusterError? {
        defer { self.lookups.subtract(1, ordering: .relaxed) }
        guard self.lookups.add(1, ordering: .relaxed).newValue <= Self.maxLookups else {
            self.warn(cannot: "look up more tokens in Consul", "\(Self.maxLookups) look-ups are under way")
            return .overloaded(leaderOnly: false)
        }
        do {
            try await body()
            return nil
        } catch {
            if (error as? ConsulFailure)?.status == 403 { return nil }
            if !Task.isCancelled {
                self.warn(cannot: "look up a token in Consul", Redaction.repeating("\(error)", hiding: [token]))
            }
            return .refused(.unavailable, "Consul can't be asked about the token. The server's log says why")
        }
    }
}
