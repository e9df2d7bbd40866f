import ClusterAPI
import Protocol
import Transport
import Units

// Calls that need no link.
extension FederationPorts {
    /// The first of a cluster's addresses at which a server with a leader responds.
    public func find(_ link: Link, advice: String) async throws(ClusterError) -> String {
        let (found, failures): (String?, [String]) = await Link.first(of: link.dialed) { address in
            let ping = PeerRequest(.ping, NoContent())
            let _: NoContent = try await self.visit(link, at: address, ping, timeout: .seconds(4))
        }
        if let found { return found }
        throw .refused(
            .unavailable,
            "\(self.identity.datacenter) reaches no server of \(link.name) (\(failures.sorted().joined(separator: "; "))). "
                + advice)
    }

    public func visit<Message: Decodable>(
        _ link: Link, at address: String, _ request: PeerRequest, timeout: Duration = .seconds(10)
    ) async throws(ClusterError) -> Message {
        let pool: PeerPool = self.pool(
            for: LinkTrust(isVisit: true, frameBytes: .mebibytes(1)) { link.refusal(of: $0) })
        defer { pool.shutdown() }
        let response: PeerResponse
        do throws(TransportError) {
            response = try await pool.connection(to: address).call(request, timeout: timeout)
        } catch {
            throw .refused(.unavailable, error.text(at: address))
        }
        return try response.linkMessage()
    }
}

extension Link {
    /// Tries all addresses at once. Returns the first that succeeds, and the failures before it.
    fileprivate static func first(of addresses: [String], _ attempt: @escaping @Sendable (String) async throws -> Void)
        async
        -> (String?, [String])
    {
        var failures: [String] = []
        let found: String? = await withTaskGroup(of: (address: String, failure: String?).self) { group in
            for address in addresses {
                group.addTask {
                    do { try await attempt(address) } catch { return (address, "\(error)") }
                    return (address, nil)
                }
            }
            defer { group.cancelAll() }
            for await (address, failure) in group {
                guard let failure else { return address }
                failures.append(failure)
            }
            return nil
        }
        return (found, failures)
    }
}
