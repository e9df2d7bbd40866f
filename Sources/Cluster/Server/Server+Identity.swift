import AccessPolicy
import Certificates
import ClusterAPI
import Diagnosis
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Replica
import Storage
import Synchronization
import Transport
import Units

// A server describes its cluster, so that others can tell it from another one with the same key.
extension Server {
    static func clusterGate(
        _ files: ServerFiles, _ settings: ServerSettings, _ loop: ReplicaLoop, _ generations: GenerationGate
    ) -> ClusterGate {
        let (id, datacenter): (String, String) = (files.credentials.identity.clusterID, settings.datacenter)
        let stored: [Member] = files.log.recovery.restored.newestConfiguration?.allMembers ?? []
        return ClusterGate(datacenter: datacenter, isDrill: settings.isDrill) {
            var cluster: PeerCluster = Self.cluster(id, in: datacenter, loop, generations)
            // A server that has stopped for another generation publishes no configuration.
            let members: [Member] = loop.published.withLock { $0.configuration.allMembers }
            cluster.members = (members.isEmpty ? stored : members).map { PeerMember($0) }
            return cluster
        }
    }

    public var cluster: PeerCluster {
        Self.cluster(self.clusterID, in: self.settings.datacenter, self.loop, self.generations)
    }

    private static func cluster(
        _ id: String, in datacenter: String, _ loop: ReplicaLoop, _ generations: GenerationGate
    ) -> PeerCluster {
        let (state, isLed, members): (SharedRegistry, Bool, [Member]) = loop.published.withLock {
            ($0.state, $0.isReady && $0.leaderStanding.isLed, $0.configuration.allMembers)
        }
        let own: Generation? = generations.own
        var cluster = PeerCluster()
        cluster.members = members.map { PeerMember(Member(id: $0.id)) }
        cluster.lost = own?.lost.map(\.id.rawValue) ?? []
        cluster.original = state.registry.originalServers(besides: members, own).map(\.id.rawValue)
        (cluster.datacenter, cluster.isLed, cluster.isEmpty) = (datacenter, isLed, state.registry.holdsNoData)
        (cluster.isUnrestored, cluster.isAccepted) = (state.registry.isUnrestored, state.registry.isAccepted)
        cluster.founding = state.registry.founding(ofCluster: id)?.rawValue ?? 0
        guard let history = state.registry.history(ofCluster: id) else { return cluster }
        // The log's time stands still during the outage before a recovery.
        let began: UInt64 = max(
            state.registry.historyBegan(ofCluster: id), own?.isRecovery == true ? own?.time ?? 0 : 0)
        (cluster.history, cluster.ageNs) = (history.rawValue, max(SystemClock.wallTime(), began) - began)
        return cluster
    }

    /// The remarks for `serai doctor` on a drill, and on connected nodes with another datacenter.
    public var identityRemarks: Remarks {
        let notes: [String] =
            self.clusters.isDrill
            ? ["This cluster is a drill. It makes no scheduled backups, and talks to no other datacenter or peer."]
            : self.adviceAfterRestore.map { [$0] } ?? []
        let peers: [RemotePeer] = self.life.withLock { $0.listener }?.peers.map(\.remote) ?? []
        var datacenters: [String: String] = [self.identity.nodeName: self.settings.datacenter]
        for peer in peers where !peer.datacenter.isEmpty { datacenters[peer.identity.name] = peer.datacenter }
        let ofServers: [String] = self.currentConfiguration.allMembers.compactMap { datacenters[$0.name] }.sorted()
        let usual: String? = ofServers.max { one, other in
            ofServers.count { $0 == one } < ofServers.count { $0 == other }
        }
        let odd: [String] = datacenters.filter { $0.value != usual }.keys.sorted()
        guard let usual, !odd.isEmpty else { return Remarks(findings: [], notes: notes) }
        let registry: Registry = self.registry
        let hasServer: Bool = ofServers.contains { $0 != usual }
        let finding = Finding(
            "datacenter-differs", hasServer ? .critical : .warning, subjects: odd,
            summary: "The cluster's datacenter is \(usual), but that of \(Words.list(odd)) is not. "
                + "Tokens, certificates and DNS names depend on it.",
            remedy: "Set the same datacenter in the configuration of each node, and restart those that you change.",
            command: Words.command(
                "sudo systemctl restart serai", on: odd.prefix(1).map { registry.node(named: $0).value?.address ?? $0 })
        )
        return Remarks(findings: [finding], notes: notes)
    }
}

extension Registry {
    /// True if it has only what new servers have before a restore: their nodes, a CA, and the first token.
    fileprivate var holdsNoData: Bool {
        self.kvCount == 0 && self.catalogCounts.services <= 1 && !self.hasLinksDocument
            && [StoredAccessPolicy.kind, AccessRole.kind, AuthMethod.kind].allSatisfy {
                self.documents($0).value.isEmpty
            }
            && self.documents(AccessToken.kind).value.count <= 1
    }
}
