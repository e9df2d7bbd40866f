import EnvoyProtocol
import Revocation
import SwiftProtobuf

extension AdsSession {
    /// All responses that may be sent now, at most one for each type.
    mutating func responses(_ target: ResourceSet) -> [Directive] {
        var directives: [Directive] = []
        for kind in ResourceType.inOrderOfSending where self[kind].isOpen && self[kind].underway == nil {
            if kind == .listener, self[.filter].underway?.resources.values.allSatisfy(\.plainer.isEmpty) == false {
                continue
            }
            if let response = self.response(kind, target[kind]) { directives.append(.send(response)) }
        }
        return directives
    }

    private mutating func response(_ kind: ResourceType, _ wanted: [String: EncodedResource]) -> AdsResponse? {
        var (changed, missing) = self.changes(kind, wanted)
        let removed = self.removals(kind, wanted)
        let mayBeEmpty: Bool =
            self[kind].owesFirstAnswer && wanted.isEmpty || kind == .cluster && self.needsProbe(wanted)
        guard !changed.isEmpty || !removed.isEmpty || !missing.isEmpty || mayBeEmpty else { return nil }
        // After a refusal, send the good resources first, and then the doubtful ones one at a time.
        let suspects = self[kind].suspects
        let isProven: Bool = kind == .filter && self.runsRevocationFilters
        let good = changed.filter {
            !suspects.contains($0.name)
                && (kind != .filter || $0.plainer.isEmpty || isProven && $0.name.hasPrefix(RevocationFilter.prefix))
        }
        changed = good.isEmpty ? Array(changed.prefix(1)) : good
        if kind == .listener { changed = changed.map { $0.keepingChains(of: self.heldChains(of: $0.name)) } }

        self.lastNonce += 1
        let nonce = String(self.lastNonce, radix: 16)
        var sent = changed
        if self.variant == .whole, kind.isWildcard { sent = self.whole(kind, changed, without: removed) }
        let doubtful: [String] = sent.map(\.name).filter { self[kind].doubts[$0] != nil }
        let repeated: Set<String> = Set(doubtful).subtracting(changed.map(\.name))
        self.types[kind.rawValue].owesFirstAnswer = false
        self.types[kind.rawValue].answer(changed.map(\.name) + missing)
        self.types[kind.rawValue].underway = Underway(
            nonce: nonce, resources: Dictionary(changed.map { ($0.name, $0) }) { $1 },
            plainer: Set(changed.filter { wanted[$0.name]?.version != $0.version }.map(\.name)),
            removed: Set(removed), repeated: repeated,
            needs: changed.count == 1 ? wanted[changed[0].name].flatMap { self.needs(kind, $0) } : nil)
        if kind == .cluster {
            self.withoutEndpoints.subtract(removed)
            self.sendEndpointsAgain(of: changed.map(\.name) + repeated)
        }
        let exclusive: Set<String> = kind == .listener ? self.exclusive(sent, among: wanted) : []
        return AdsResponse(
            type: kind, nonce: nonce, resources: sent, removed: self.variant == .incremental ? removed + missing : [],
            new: Set(changed.map(\.name).filter { self[kind].held[$0] == nil }), exclusive: exclusive)
    }

    /// A changed cluster waits for its endpoints, and Envoy does not request them again.
    private mutating func sendEndpointsAgain(of clusters: [String]) {
        self.withoutEndpoints.formUnion(clusters)
        self.sendEndpointsAskedFor()
    }

    /// After a reconnect, a client reports that it already has the endpoints. But a cluster that was sent just before
    /// waits for them anyway.
    mutating func sendEndpointsAskedFor() {
        let waiting = self.withoutEndpoints.intersection(self[.endpoint].names)
        self.types[ResourceType.endpoint.rawValue].due.formUnion(waiting)
        self.withoutEndpoints.subtract(waiting)
    }

    /// The changes, in order of the names. `missing` are resources that were requested but don't exist.
    private func changes(
        _ kind: ResourceType, _ wanted: [String: EncodedResource]
    ) -> (changed: [EncodedResource], missing: [String]) {
        let type = self[kind]
        var changed: [EncodedResource] = []
        func look(_ wanted: EncodedResource) {
            // A filter or a cluster is due for a retry: its file may exist by now.
            let resource =
                (kind == .filter || wanted.awaitsFiles) && type.due.contains(wanted.name)
                ? wanted : type.form(of: wanted)
            if !type.due.contains(resource.name) {
                if type.held[resource.name]?.version == resource.version, type.doubts[resource.name] == nil { return }
                if type.refusals[resource.name]?.versions.contains(resource.version) == true { return }
            }
            if self.isReady(kind, resource) { changed.append(resource) }
        }
        var missing: [String] = []
        if type.wantsAll {
            for resource in wanted.values { look(resource) }
        } else {
            for name in type.names {
                if let resource = wanted[name] {
                    look(resource)
                } else if type.due.contains(name), !self.isStillToCome(kind, name) {
                    missing.append(name)
                }
            }
        }
        return (changed.sorted { $0.name < $1.name }, missing.sorted())
    }

    /// True if the resource will still come: certificates, and the endpoints of an existing cluster. For all others,
    /// the client is told that the resource does not exist.
    private func isStillToCome(_ kind: ResourceType, _ name: String) -> Bool {
        self.isPartial || kind == .secret || kind == .endpoint && self.target?[.cluster][name] != nil
    }

    /// True if the client has all clusters that the resource uses, and will still have them when the resource arrives.
    func isReady(_ kind: ResourceType, _ resource: EncodedResource) -> Bool {
        if kind == .cluster, self.wouldStallStart(resource) { return false }
        if kind == .cluster || kind == .endpoint { return !self.awaitsRoutes(toEmpty: resource.name, kind) }
        guard kind == .filter || Self.usingClusters.contains(kind) else { return true }
        if kind == .route, self.routesAwaitingFilters.contains(resource.name) { return false }
        if kind == .filter, self.awaitsRules(filter: resource.name) { return false }
        let clusters = self[.cluster].held
        let leaving: Set<String> = self[.cluster].underway?.removed ?? []
        return resource.clusters.allSatisfy { clusters[$0] != nil && !leaving.contains($0) }
    }

    /// Envoy starts the clusters with discovered endpoints in a phase of their own, and then asks for listeners. It waits for ever
    /// for a cluster that leaves its phase before that (`ClusterManagerInitHelper::addCluster`).
    private func wouldStallStart(_ cluster: EncodedResource) -> Bool {
        guard !self[.listener].isOpen, let held = self[.cluster].held[cluster.name] else { return false }
        func isDiscovered(_ resource: EncodedResource) -> Bool {
            (try? EnvoyCluster(serializedBytes: resource.message.resource.value))?.type == .eds
        }
        return isDiscovered(cluster) != (held.resource.map(isDiscovered) ?? true)
    }

    /// One write can take a cluster's last instance, and lead a route elsewhere. The route must then arrive first. The cluster's
    /// own changes wait, too, because Envoy would need its endpoints for them.
    private func awaitsRoutes(toEmpty cluster: String, _ kind: ResourceType) -> Bool {
        guard let target, let endpoints = target[.endpoint][cluster], endpoints.isEmptyList,
            self[.endpoint].held[cluster].map({ $0.version != endpoints.version }) == true,
            !self[kind].due.contains(cluster)
        else { return false }
        return self[.route].held.contains { name, held in
            guard held.resource?.clusters.contains(cluster) == true, let wanted = target[.route][name] else {
                return false
            }
            return wanted.version != held.version && self[.route].refusals[name] == nil
                && wanted.clusters.allSatisfy { self[.cluster].refusals[$0] == nil }
        }
    }

    /// Types that are requested by name need no removals. The client itself drops what none of its other resources use.
    private func removals(_ kind: ResourceType, _ wanted: [String: EncodedResource]) -> [String] {
        let type = self[kind]
        guard type.wantsAll, !self.isPartial else { return [] }
        var gone = Set(type.held.keys.filter { wanted[$0] == nil } + type.doubts.keys.filter { wanted[$0] == nil })
        if kind == .listener { gone = gone.filter { !self.awaitsSuccessor($0, among: wanted) } }
        if gone.isEmpty || kind != .cluster { return gone.sorted() }
        guard !self.isStillReporting else { return [] }
        gone.subtract(self.calledClusters.keys)
        for other in Self.usingClusters {
            for name in Set(self[other].held.keys).union(self[other].doubts.keys) {
                for held in self[other].versions(of: name) {
                    // An equal version needs what the newest routes need, even if it was sent when they led elsewhere.
                    let newest = self.target?[other][name].flatMap { $0.version == held.version ? $0 : nil }
                    // If a resource's content is unknown, it may need any cluster.
                    guard let resource = newest ?? held.resource else { return [] }
                    gone.subtract(resource.clusters)
                }
            }
            for resource in self[other].underway?.resources.values ?? [:].values { gone.subtract(resource.clusters) }
        }
        return gone.sorted()
    }

    /// After a reconnect, Envoy reports its clusters first. Its listeners and then its routes follow, and may use them. Even a
    /// listener that is gone keeps its route for a while. Envoy reports all this before it answers any response.
    private var isStillReporting: Bool {
        guard self[.cluster].isResumed else { return false }
        return !self[.listener].isOpen || !self[.route].isOpen && !self.types.contains { $0.hasAnswered }
    }

    /// True if clusters are to go, and only an answer to an empty response can tell whether routes will be reported.
    private func needsProbe(_ wanted: [String: EncodedResource]) -> Bool {
        self.isStillReporting && self[.listener].isOpen && self[.cluster].held.keys.contains { wanted[$0] == nil }
    }

    /// The resources that the client has, with the changes. The client would remove everything that is left out.
    private func whole(_ kind: ResourceType, _ changed: [EncodedResource], without removed: [String])
        -> [EncodedResource]
    {
        var all = self[kind].held.compactMapValues(\.resource)
        for resource in changed { all[resource.name] = resource }
        for name in removed { all[name] = nil }
        return all.values.sorted { $0.name < $1.name }
    }
}
