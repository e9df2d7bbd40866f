import Certificates
import ClusterAPI
import JSON
import Logging
import MeshPolicy
import Protocol
import Registry
import Replication
import Transport
import Units

// The orders of an operator.
extension DatacenterLinks {
    public func invite(
        _ name: String, for lifetime: Nanoseconds, addresses: [String], _ store: DocumentStore
    ) async throws(ClusterError) -> DatacenterInvitation {
        guard Link.isName(name) else { throw .refused(.invalid, "Name must have 1 to 63 letters, digits, - and _") }
        try await self.demandFree(name)
        try await self.demandNoCutCalls()
        let token = LinkToken(for: name, primary: try self.own(at: addresses))
        let now: Int64 = UnixSeconds.now().rawValue
        let expiry: Int64 = now + Int64(lifetime.rawValue / 1_000_000_000)
        try await self.change(store) { membership throws(ClusterError) in
            try membership.invite(name, id: token.id, until: expiry, now: now)
        }
        return DatacenterInvitation(name: name, token: token.text, expires: RFC3339.format(second: Int(expiry)))
    }

    /// The primary stores the link first. If this side then fails, the same token finishes the join.
    public func join(_ text: Secret, addresses: [String], replaces: Bool, _ store: DocumentStore)
        async throws(ClusterError)
    {
        let token = try LinkToken(text: text.exposed)
        var primary: Link = token.primary
        primary.id = token.id
        if primary.cluster == self.ports.clusterID, primary.name != self.name {
            throw .refused(
                .invalid,
                "\(primary.name) and \(self.name) have the same cluster key: set up one of them anew, with its own key from serai cluster init"
            )
        }
        var trial: Membership = try await self.read()
        try trial.join(primary)
        guard token.name == self.name else {
            throw .refused(
                .invalid,
                "the token is for \(token.name), but this datacenter is \(self.name): make a token for this name at the primary"
            )
        }
        try await self.demandFree(primary.name)
        try await self.demandNoCutCalls()
        var request = JoinRequest(secret: token.secret, own: try self.own(at: addresses), isTrial: true)
        (request.hasAccessControl, request.own.promotion) = (self.access != .off, nil)
        let address: String = try await self.find(primary)
        let _: JoinResponse = try await self.ports.visit(primary, at: address, PeerRequest(.join, request))
        var store: DocumentStore = store
        store.alongside = try await self.firstPosition(of: primary.name, replaces: replaces)?.commands() ?? []
        try await store.prepareServers()
        request.isTrial = false
        do throws(ClusterError) {
            let response: JoinResponse = try await self.ports.visit(primary, at: address, PeerRequest(.join, request))
            primary.learn(from: response.own)
            try await self.change(store) { membership throws(ClusterError) in
                try membership.join(primary)
                membership.follow(response.roster, as: self.name)
            }
        } catch {
            throw .outcomeUnknown("the join may be half done (\(error)): repeat it with the same token")
        }
        self.logger.notice("this datacenter has joined a primary", metadata: ["remote": "\(primary.name)"])
        await self.awaitCopy()
    }

    public func leave(isForced: Bool, _ store: DocumentStore) async throws(ClusterError) {
        let before: Membership = try await self.read()
        guard let primary = before.primary else {
            throw .refused(.conflict, "this datacenter is no secondary: a primary uses serai datacenter remove")
        }
        do throws(ClusterError) {
            let told: Link = before.successor ?? primary
            let _: NoContent = try await self.ports.visit(told, at: self.find(told), PeerRequest(.leave, NoContent()))
        } catch {
            let advice: String = "run serai datacenter remove \(self.name) there"
            guard isForced else {
                throw .refused(.unavailable, "\(error). With -force, this datacenter leaves anyway; then \(advice)")
            }
            self.logger.warning("the primary was not told: \(advice)", metadata: ["reason": "\(error)"])
        }
        var store: DocumentStore = store
        store.alongside = CopyPosition.ending
        try await self.change(store) { membership throws(ClusterError) in
            guard membership.primary?.id == primary.id else {
                throw .refused(.conflict, "the primary has changed meanwhile")
            }
            membership = Membership(cluster: membership.cluster)
        }
    }

    public func remove(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        try await self.takeRestoredLinks()
        try await self.change(store) { membership throws(ClusterError) in try membership.remove(name) }
    }

    public func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        try await self.takeRestoredLinks()
        try await self.change(store) { membership throws(ClusterError) in try membership.resume(name) }
    }

    /// The leader does so within a second, but an order may follow a restore at once.
    private func takeRestoredLinks() async throws(ClusterError) {
        let state: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        if state.document(Registry.linksKind, namedExactly: Registry.restoredLinks).value != nil {
            try await self.record()
        }
    }

    private func own(at addresses: [String]) throws(ClusterError) -> Link {
        guard Link.areAddresses(addresses) else {
            throw .refused(.invalid, "Addresses: give at most \(Link.addressesMax), each as host:port")
        }
        var link: Link = self.own
        link.addresses = addresses
        return link
    }

    /// An agent that is configured with the other datacenter's name would answer for it.
    private func demandFree(_ name: String) async throws(ClusterError) {
        if name == self.name { throw .refused(.conflict, "the name \(name) is taken by this datacenter itself") }
        let registry: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        for node in registry.allNodes().value
        where node.datacenter == name && registry.check(Registry.agentCheckID, onNode: node.name) != nil {
            throw .refused(.conflict, "the name \(name) is taken: the node \(node.name) here has it as its datacenter")
        }
    }

    /// With the first link, the usual port of a mesh gateway leads to all services. So peers may no longer enter there.
    func demandNoCutCalls() async throws(ClusterError) {
        guard self.ports.otherDatacenters.isEmpty else { return }
        let registry: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        if let cut = registry.callsCutByLink { throw .refused(.conflict, "in \(self.name), \(cut). Then try again") }
    }

    func find(_ link: Link) async throws(ClusterError) -> String {
        let advice: String =
            "The servers of both must reach each other's server port. Behind NAT, set advertise_addr_wan, or use -address"
        return try await self.ports.find(link, advice: advice)
    }
}
