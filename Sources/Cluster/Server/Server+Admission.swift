import Admission
import Certificates
import ClusterAPI
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// What a server knows of join tokens and of the nodes that it has admitted.
extension Server: JoinTokenIssuer {
    public var tokenPin: [UInt8] { self.authority.pin }

    public func clusterSecret() async throws(ClusterError) -> ClusterSecret {
        let path = "\(self.settings.dataDirectory)/\(ClusterSecret.fileName)"
        do {
            return try await self.files.run { try ClusterSecret.load(from: path) }
        } catch {
            throw .refused(.failed, "this server can't read the cluster's key: \(error)")
        }
    }

    public var gate: Gate {
        let servers: [(NodeID, String)] = self.currentConfiguration.allMembers.map { ($0.id, $0.name) }
        return Gate(self, servers: Dictionary(servers) { $1 }, logger: self.logger)
    }

    /// Answers a node that has a certificate. A client agent gets the next one only for the same key.
    func renewCertificate(_ request: PeerSignCertificate, of peer: NodeIdentity) -> PeerResponse {
        let ledger: Ledger = .init(self.registry)
        let refusal: String? = KeyHash(inRequest: Array(request.csrDer)).flatMap { ledger.refusal(of: $0, for: peer) }
        return refusal.map { .failure(.denied, $0) } ?? self.sign(request, for: peer)
    }

    /// Client agents must not follow a recovery of these. Each answer replaces an agent's list, so even the first must be right.
    var shutOutServers: [UInt64] {
        let index: UInt64 = self.loop.published.withLock { $0.registry.documentIndex(ShutOut.kind) }
        if let known = self.listedShutOuts.withLock({ $0.index == index ? $0.ids : nil }) { return known }
        let servers: [ShutOut] = Ledger(self.registry).shutOuts.filter {
            $0.role == .server
        }
        let ids: [UInt64] = servers.sorted { $0.time < $1.time }.suffix(GenerationGate.ignoredMax).map(
            \.nodeID.rawValue)
        self.listedShutOuts.withLock { $0 = (index, ids) }
        return ids
    }
}
