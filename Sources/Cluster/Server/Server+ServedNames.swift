import Certificates
import ClusterAPI
import Raft
import Registry
import Transport
import Units

// The command line trusts every certificate of the cluster's CA. So the name or address of a node must never stand in the
// certificate of another one, which could then receive the tokens that are meant for the first.
extension Server {
    /// This server's certificate, which also serves HTTPS.
    public var credentials: NodeCredentials { self.security.credentials }

    /// The names for the certificate of a client agent that wants to be reached at `wishes`.
    func servedNames(of identity: NodeIdentity, at wishes: ServedNames) -> ServedNames {
        let registry = self.registry
        let servers = self.currentConfiguration.allMembers.filter { $0.id != identity.nodeID }
        let (own, reserved) = (identity.name.lowercased(), self.settings.reservedNames)
        var addresses = Set(servers.compactMap { (try? PeerAddress($0.address))?.host }.compactMap { IPAddress($0) })
        addresses.formUnion(reserved.addresses.map(\.unmapped))
        // A failed agent may return. Its successor asks again when the catalog has given it the name.
        let replaces: Bool = NameHolder(of: own, askedBy: identity.nodeID, in: registry) == .consulAgent
        func isOther(_ node: Node) -> Bool {
            node.id != identity.nodeID.uuid && !(replaces && node.name.lowercased() == own)
        }
        func isTaken(_ name: String) -> Bool {
            servers.contains { $0.name.lowercased() == name } || registry.node(named: name).value.map(isOther) == true
        }
        addresses.formUnion(wishes.addresses.map(\.unmapped).filter { registry.nodes(at: $0).contains(where: isOther) })
        func isReserved(_ name: String) -> Bool {
            reserved.dns.contains(name) || reserved.dns.contains("*\(name.drop { $0 != "." })")
        }
        func isGranted(_ name: String) -> Bool {
            let complaint = ServedNames.complaint(
                about: name, of: own, role: identity.role, datacenter: self.settings.datacenter,
                domains: self.settings.domains)
            // `web-1.example.com` and `web-1.node.consul` are names of `web-1`.
            let ends = name.indices.filter { name[$0] == "." } + [name.endIndex]
            let isOfOther = ends.contains { isTaken(String(name[..<$0])) }
            return complaint == nil && !isOfOther && !isReserved(name)
        }
        let granted = ServedNames(
            dns: wishes.dns.filter(isGranted), addresses: wishes.addresses.filter { !addresses.contains($0.unmapped) })
        var served = ServedNames(of: identity, datacenter: self.settings.datacenter, wishes: granted)
        // An agent chooses its node name, too.
        if !isGranted(own) { served.dns.removeAll { $0 == own } }
        return served
    }
}
