import ClusterAPI
import FoundationEssentials
import Protocol
import Transport

extension PeerRequest {
    /// A proposal counts as one of the node itself. A server that forwards one knows better.
    public var traffic: TrafficClass {
        switch self.kind {
        case .http(let http)?: http.traffic
        case .dns?: .clients
        case .sessionRenew?: .urgent
        case .propose?, .leaseKeep?, .leaseReport?, .view?, .nodeCatalog?, .outputs?, .status?, .signCertificate?,
            .keys?,
            .joinCluster?, .raftAdmin?, .probe?, .prepare?, nil:
            .cluster
        }
    }
}

extension PeerHTTPRequest {
    /// A node has only a few of these at a time, whatever its clients do.
    private static let clusterPaths: [String] = [
        NodePath.accessIndex, NodePath.outdatedTokens, NodePath.meshRoots, NodePath.accessUses, NodePath.calls,
        NodePath.removals,
    ].map(\.description)
    private static let urgentPaths: [String] = [
        NodePath.caller, NodePath.meshSigning, NodePath.gatewayCertificate, NodePath.doctor,
    ].map(\.description)

    fileprivate var traffic: TrafficClass {
        if self.headers.contains(where: { $0.name == ForwardedHeader.origin }) {
            let isUrgent: Bool =
                self.method == "PUT"
                ? self.isBelow("/v1/session/renew/") : self.method == "DELETE" && self.isBelow("/v1/acl/")
            return isUrgent && self.isSmall ? .urgent : .clients
        }
        // A server asks the leader for sums as often as its clients do.
        if self.isBelow("\(NodePath.calls)?summary") { return .clients }
        if Self.clusterPaths.contains(where: self.isBelow) { return .cluster }
        return Self.urgentPaths.contains(where: self.isBelow) && self.isSmall ? .urgent : .clients
    }

    private func isBelow(_ path: String) -> Bool { self.target.utf8.starts(with: path.utf8) }

    private var isSmall: Bool {
        self.headers.reduce(self.target.utf8.count + self.body.count) { $0 + $1.value.utf8.count } <= 2048
    }
}
