import Certificates
import Protocol
import Units

/// The first frame in each direction. Its identity must match the certificate, and only the certificate is trusted.
enum Greeting {
    static let version: UInt32 = 1

    static func hello(_ identity: NodeIdentity, _ local: LocalPeer) -> PeerHello {
        var hello = PeerHello()
        hello.version = Self.version
        hello.featureLevel = local.featureLevel
        hello.clusterID = identity.clusterID
        hello.nodeID = identity.nodeID.rawValue
        hello.name = identity.name
        hello.role = identity.role.rawValue
        hello.rpcAddress = local.rpcAddress
        hello.datacenter = local.datacenter
        if let identities = local.identities { hello.process = identities.process }
        local.clusters?.describe(in: &hello)
        return local.generations.greeting(hello)
    }

    static func refusal(_ refusal: NodeRefusal) -> PeerHello {
        var hello = PeerHello()
        hello.version = Self.version
        hello.refusal = String(refusal.text.prefix(1000))
        hello.mayReturn = refusal.code == .mayReturn
        hello.hasLeader_p = refusal.code == .outlived || hello.mayReturn
        hello.refusalCode = (hello.hasLeader_p ? .removed : refusal.code).rawValue
        return hello
    }

    /// Why the other side is rejected; nil when it is accepted. Both sides log this text, so it names the nodes.
    static func complaint(
        about hello: PeerHello, certified peer: NodeIdentity, own: NodeIdentity, local: LocalPeer,
        security: TransportSecurity
    ) -> NodeRefusal? {
        self.mismatch(in: hello, certified: peer, own: own).map { NodeRefusal(.other, $0) }
            ?? (Self.isOlder(hello, than: local.oldestLevel) ? NodeRefusal(ofOldNode: peer.name, by: own.name) : nil)
            ?? security.refusal(of: peer, level: hello.featureLevel)
    }

    /// 0.5.0 and 0.6.0 share level 7. Of the two, only 0.6.0 describes the cluster in the greeting of a server.
    private static func isOlder(_ hello: PeerHello, than level: UInt32) -> Bool {
        if hello.featureLevel < level { return true }
        return level == 7 && hello.featureLevel == 7 && !hello.rpcAddress.isEmpty && !hello.hasCluster
    }

    private static func mismatch(in hello: PeerHello, certified peer: NodeIdentity, own: NodeIdentity) -> String? {
        if hello.version != Self.version {
            return "\(peer.name) uses protocol version \(hello.version), but \(own.name) uses version \(Self.version)"
        }
        if hello.clusterID != own.clusterID {
            return "\(peer.name) belongs to cluster \(hello.clusterID.prefix(64)), but \(own.name) to \(own.clusterID)"
        }
        if hello.role != peer.role.rawValue {
            return "role '\(hello.role.prefix(32))' does not match the certificate's role '\(peer.role)'"
        }
        if hello.nodeID != peer.nodeID.rawValue {
            return "node id \(NodeID(hello.nodeID)) does not match the certificate's \(peer.nodeID)"
        }
        if !hello.name.utf8.elementsEqual(peer.name.utf8) {
            return "name '\(hello.name.prefix(128))' does not match the certificate's '\(peer.name)'"
        }
        if hello.rpcAddress.utf8.count > 300 || hello.datacenter.utf8.count > 128 || hello.process.host.utf8.count > 300
        {
            return "rpc address, host or datacenter is too long"
        }
        return nil
    }

    static func remote(_ hello: PeerHello, _ identity: NodeIdentity, connection: UInt64) -> RemotePeer {
        RemotePeer(
            identity: identity, featureLevel: hello.featureLevel, rpcAddress: hello.rpcAddress,
            datacenter: hello.datacenter, connection: connection,
            claim: identity.role == .server ? GenerationGate.Claim(hello) : nil)
    }
}
