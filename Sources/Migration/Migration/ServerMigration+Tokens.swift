import ClusterAPI
import Protocol
import Synchronization
import Units

// Tokens that Consul has, and the copy does not.
extension ServerMigration {
    private static var maxLookups: Int { 64 }

    /// Returns when the copy has the token, or at once if Consul lacks it, too.
    public func awaitCopy(ofToken secret: String) async {
        guard self.isActive.load(ordering: .relaxed), !secret.isEmpty,
            let client = self.state.withLock({ $0.isReachable ? $0.client?.made : nil })
        else { return }
        await self.lookUp {
            let response: PeerHTTPResponse = try await client.send(
                "GET", "/v1/acl/token/self", token: secret, timeout: .seconds(1))
            if response.status == 200 { await self.catchUp() }
        }
    }

    /// Nil unless Consul refuses the record's token, and takes this one as a management token.
    func access(replacingRefusedTokenBy token: Secret, in record: MigrationRecord) async -> ConsulAccess? {
        // Without a token, Consul's server would use its default token.
        guard !token.isEmpty, token.exposed.utf8.allSatisfy({ $0 > 0x20 }) else { return nil }
        var found: ConsulAccess?
        await self.lookUp {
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
        return found
    }

    /// Anybody can cause these requests, so their number is bounded. After a failure, the token counts as unknown.
    private func lookUp(_ body: () async throws -> Void) async {
        defer { self.lookups.subtract(1, ordering: .relaxed) }
        if self.lookups.add(1, ordering: .relaxed).newValue <= Self.maxLookups { try? await body() }
    }
}
