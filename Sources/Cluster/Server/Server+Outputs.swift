import Certificates
import ClusterAPI
import Protocol
import Registry
import Transport
import Units

// Outputs of checks that changed without a change of status. An agent sends them to its server, which forwards them to
// the other servers. They never go through the log.
extension Server {
    public var outputs: OutputStore? { self.outputStore }

    /// Stores the outputs of this server's own checks.
    public func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted {
        let registry = self.registry
        var noted = PeerOutputsNoted()
        noted.life = self.outputStore.life
        noted.behind = self.outputStore.store(outputs, ofNode: self.identity.nodeName, in: registry)
        return noted
    }

    func note(_ report: PeerOutputReport, from peer: NodeIdentity) -> PeerResponse {
        let registry = self.registry
        var response = PeerResponse()
        response.outputs.life = self.outputStore.life
        if peer.role == .server {
            self.outputStore.store(passedOn: report.outputs, in: registry)
            return response
        }
        guard Self.concernsOwnNode(report, of: peer, in: registry) else {
            return .failure(.denied, "an agent may report only the outputs of its own node's checks")
        }
        response.outputs.behind = self.outputStore.store(report.outputs, ofNode: peer.name, in: registry)
        return response
    }

    /// True if the report concerns only the node's own name, and that name does not belong to an earlier incarnation of
    /// the node.
    public static func concernsOwnNode(
        _ report: PeerOutputReport, of peer: NodeIdentity, in registry: Registry
    ) -> Bool {
        let owner = registry.node(named: peer.name).value?.id ?? ""
        return (owner.isEmpty || owner == peer.nodeID.uuid) && report.outputs.allSatisfy { $0.node == peer.name }
    }
}
