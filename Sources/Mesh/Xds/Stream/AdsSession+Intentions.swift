import LocalAgent
import Revocation

extension AdsSession {
    /// Nil if the client has accepted all those of the resources that contain intentions.
    /// - Parameter prefix: of the names of the listeners and routes for inbound calls.
    func obstacle(toIntentionsIn resources: ResourceSet, prefix: String) -> HeldIntentions.Obstacle? {
        let resources: ResourceSet = self.fitted(resources)
        func lacks(_ kind: ResourceType, _ prefix: String) -> Bool {
            resources[kind].contains { name, resource in
                name.hasPrefix(prefix) && self[kind].held[name]?.version != resource.version
                    && !self[kind].holdsPlainerForm(of: resource)
            }
        }
        var isBehind: Bool =
            lacks(.route, prefix) || lacks(.filter, MeshName.tokens(route: prefix))
            || lacks(.filter, RevocationFilter.prefix)
        if !isBehind, resources[.filter].keys.contains(where: { $0.hasPrefix(MeshName.gatePrefix) }) {
            // A gate comes with its listener. Envoy uses an accepted listener only once it has all its filters.
            isBehind =
                lacks(.listener, prefix) || lacks(.filter, MeshName.gatePrefix) || self[.filter].underway != nil
                || lacks(.secret, MeshName.callersPrefix)
        }
        guard isBehind else { return nil }
        let isRejected: Bool = Self.usingClusters.contains { self[$0].refusals.keys.contains { $0.hasPrefix(prefix) } }
        return isRejected ? .rejected : .unconfirmed
    }

    /// Without Wasm, each `RevocationFilter` is idle, and a deny drains the chains of its service.
    func fitted(_ resources: ResourceSet) -> ResourceSet {
        if self.runsWasm { return resources }
        var set: ResourceSet = resources
        for (name, listener) in resources[.listener] {
            if let form = listener.draining.first { set[.listener][name] = form }
        }
        for (name, filter) in resources[.filter] where name.hasPrefix(RevocationFilter.prefix) {
            if let idle = filter.plainer.first { set[.filter][name] = idle }
        }
        return set
    }

    mutating func noteRefusalOfWasm() {
        guard self.runsWasm, self[.filter].refusals.keys.contains(where: { $0.hasPrefix(RevocationFilter.prefix) })
        else { return }
        self.runsWasm = false
        self.target = self.target.map { self.fitted($0) }
    }

    /// A stream that begins under the old rules must have the old marks, or it would stay. So new marks wait for the new rules.
    func awaitsRules(filter name: String) -> Bool {
        guard let filter = RevocationFilter(name: name) else { return false }
        let kind: ResourceType = filter.readsRequests ? .route : .secret
        guard let wanted = self.target?[kind][filter.rules] else { return false }
        let rules: Subscription = self[kind]
        // Without any rules there are no streams, and the listener must not wait for ever.
        if rules.held[wanted.name] == nil, rules.refusals[wanted.name] != nil { return false }
        return rules.underway?.resources[wanted.name] != nil
            || rules.held[wanted.name]?.version != wanted.version && !rules.holdsPlainerForm(of: wanted)
    }

    /// True once the client has accepted a `RevocationFilter`. They all have one program, so no other needs to be sent alone.
    var runsRevocationFilters: Bool {
        self[.filter].held.contains {
            $0.key.hasPrefix(RevocationFilter.prefix) && $0.value.resource?.plainer.isEmpty == false
        }
    }

    /// Envoy serves a chain that has left its listener until the drain time ends. If the chain has no successor, as after the end of
    /// an export, none of its callers has access any more.
    ///
    /// New streams can begin until the client has the new listener, all that this waits for, and the `DrainFilter`. So the marks change
    /// with each of those. A deny changes none of them, and so loads no such filter again.
    func revokeCallersOfRemovedChains(in target: inout ResourceSet) {
        let removed: [RevocationFilter] =
            self[.filter].names.filter { target[.filter][$0] == nil }.compactMap(RevocationFilter.init(name:))
        if removed.isEmpty { return }
        let scripts: [String] = self[.filter].held.filter { $0.key.hasPrefix(DrainFilter.prefix) }.map(\.value.version)
        let counts: [Int] = [.route, .secret, .filter].map { self[$0].held.count }
        let marks = CallerMarks(endingAllOn: "\(self[.listener].acceptedCount) \(counts) \(scripts.sorted())")
        // Only messages with required fields fail to encode.
        for filter in removed { _ = try? target.add(filter, marks, "", nil) }
    }
}
