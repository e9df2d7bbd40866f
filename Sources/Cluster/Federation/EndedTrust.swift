import Certificates
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// The members and roots that a datacenter has seen end. A restored or promoted primary may still have them.
struct EndedTrust: Codable, Sendable {
    struct Response: Codable, Sendable {
        /// The ids of the primary's roots that the sender has given up.
        var roots: [String]
    }

    /// The ids of links.
    var removed: [String]
    /// The clusters that are members, perhaps under a newer id.
    var members: [String]
    var trustDomain: String
    var roots: [String]
    /// When the oldest of them began, in seconds since 1970.
    var rootsSince: Int64

    init(_ membership: Membership, _ roots: MeshRoots?) {
        self.removed = membership.roster.removed
        self.members = [membership.cluster] + membership.links.map(\.cluster)
        (self.trustDomain, self.roots) = (roots?.trustDomain ?? "", roots?.roots.map(\.id) ?? [])
        self.rootsSince = roots?.roots.map(\.notBefore.rawValue).min() ?? 0
    }

    /// The names of the primary's links that the sender has seen end.
    func links(in membership: Membership) -> [String] {
        membership.links.filter { self.removed.contains($0.id) && !self.members.contains($0.cluster) }.map(\.name)
    }

    /// Roots end in the order of their age. So the sender has given up each one that is older than all of its own.
    func roots(in found: MeshRoots?) -> [String] {
        guard let found, found.trustDomain == self.trustDomain else { return [] }
        return found.roots.filter { !self.roots.contains($0.id) && $0.notBefore.rawValue <= self.rootsSince }.map(\.id)
    }
}

extension DatacenterLinks {
    /// Has the primary remove the members that were removed here. It throws if the primary has a root that has ended here.
    func endTrustAgain(at primary: Contact) async throws(ClusterError) {
        let state: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        let ended: EndedTrust = .init(try await self.read(), state.authority?.shownRoots)
        let request: PeerHTTPRequest = .init(LinkMethod.endTrust.rawValue, "", body: LinkJSON.bytes(ended))
        let answer: PeerHTTPResponse = try await FarCall(primary).forward(
            request, retry: .always, timeout: .seconds(30))
        let name: String = primary.link.name
        // Older versions take the request for that of a client, and have no such route.
        guard answer.status == 200, let response: EndedTrust.Response = LinkJSON.value(answer.body) else {
            throw .refused(.conflict, "nothing was accepted: upgrade the servers of \(name) to 0.6.0 or later first")
        }
        guard let root = response.roots.first else { return }
        throw .refused(
            .conflict,
            "nothing was accepted, because \(name) has the root \(root.printable), which was distrusted or has ended here: "
                + "run serai connect ca distrust -rotate in \(name), and accept again. With -revive-tokens, the root is trusted again"
        )
    }
}

extension Registry {
    /// Nil without a CA of the mesh that can be read.
    var authority: MeshAuthorityState? {
        self.document(MeshAuthorityState.kind, MeshAuthorityState.name).value.flatMap {
            try? MeshAuthorityState(json: $0.body)
        }
    }
}

extension MeshAuthorityState {
    var shownRoots: MeshRoots? { try? self.roots(at: 0) }
}
