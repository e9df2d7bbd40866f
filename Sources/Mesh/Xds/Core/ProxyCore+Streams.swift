import AccessPolicy
import EnvoyMetrics
import LocalAgent
import MeshPolicy
import Protocol
import Units

// The proxies of this machine: their registrations, their streams and their reports.

extension ProxyCore {
    struct Registrations {
        private(set) var state = LocalState(generation: 0, services: [], checks: [])
        /// The ids of the proxies that were deregistered last, the oldest first. Their Envoys may still run for a while.
        private(set) var deregistered: [String] = []
        private static let mostDeregistered: Int = 1024

        func hasService(_ id: String) -> Bool { self.state.service(id) != nil }

        /// The row of a proxy or a gateway.
        subscript(id: String) -> LogService? { self.state.service(id).flatMap { $0.kind.isEmpty ? nil : $0 } }

        /// Returns the ids of the proxies that have changed, in order.
        mutating func update(_ state: LocalState) -> [String] {
            // A stream and the follower both ask for the state, and their answers may overtake each other.
            if state.generation < self.state.generation { return [] }
            let old: Registrations = self
            self.state = state
            let changed: [String] = state.changedServices(since: old.state).filter { self[$0] != old[$0] }
            self.deregistered += changed.filter { self[$0] == nil }
            self.deregistered.removeFirst(max(0, self.deregistered.count - Self.mostDeregistered))
            return changed
        }
    }

    public mutating func update(_ state: LocalState) -> [ProxyDirective] {
        let revision: UInt64 = self.registrations.state.checksRevision
        let changed: [String] = self.registrations.update(state)
        for id in changed {
            self.updateAdmission(of: id)
            guard let row = self.registrations[id] else {
                if self.admissions[id] == nil { self.forget(id) }
                self.remove(id, because: .deregistered(id))
                continue
            }
            // The Envoy connects again, and may then get its whole configuration.
            if self.proxies[id]?.isInboundOnly == true { self.remove(id, because: .changed(id)) }
            guard let known = self.proxies[id]?.registration else { continue }
            do throws(XdsError) {
                let registration = try ProxyRegistration(row)
                // The tokens of the streams were checked for the old service. They must not get the new one's key.
                guard registration.hasIdentity(of: known) else {
                    self.remove(id, because: .changed(id))
                    continue
                }
                self.clear(.registration(id))
                self.proxies[id]?.registration = registration
                self.work.outdated.insert(id)
            } catch {
                self.raise(.registration(id), .keepsOld(error), ["proxy": id])
            }
        }
        for id in changed { self.findCheckListeners(of: id) }
        if revision != self.registrations.state.checksRevision { self.checksChanged() }
        return self.finish()
    }

    func isRegistered(_ id: String) -> Bool { self.registrations[id] != nil }

    /// True if the proxy is registered, or its Envoy may still run.
    func isKnown(_ id: String) -> Bool { self.isRegistered(id) || self.admissions[id] != nil }

    mutating func forget(_ id: String) {
        self.gates.forget(id)
        self.chains[id] = nil
        self.forgetChecks(of: id)
        self.peers.callees.remove(id)
    }

    /// The registration for which the token of a new stream must be checked.
    public func registration(of id: String) throws(XdsError) -> ProxyRegistration {
        if self.isStopping { throw .shuttingDown }
        guard let row = self.registrations[id] else {
            if self.registrations.deregistered.contains(id) { throw .deregistered(id) }
            throw .unknownProxy("no proxy with the id \"\(id)\" is registered at this agent")
        }
        if let known = self.proxies[id], !known.isInboundOnly { return known.registration }
        return try ProxyRegistration(row)
    }

    // MARK: - Streams

    /// Sends every configuration to the stream from now on, beginning with the current one.
    /// - Parameters:
    ///   - checked: the registration for which `caller` and `grant` were found. It may have changed meanwhile.
    ///   - grant: the result of `grantCheck`. All streams of a proxy get the same keys, so it must be known first.
    public mutating func open(
        _ stream: UInt64, at id: String, as checked: ProxyRegistration, _ caller: Caller, _ grant: Grant?
    ) throws(XdsError) -> [ProxyDirective] {
        let registration: ProxyRegistration = try self.registration(of: id)
        guard registration.hasIdentity(of: checked) else { throw .changed(id) }
        if self.proxies[id]?.isInboundOnly == true { self.remove(id, because: .changed(id)) }
        if self.proxies[id] == nil {
            self.proxies[id] = Proxy(registration: registration)
            self.updateNeeds(of: id)
            self.work.outdated.insert(id)
        }
        self.setGrant(grant, of: stream, at: id)
        self.setCaller(caller, of: stream, at: id)
        let directives: [ProxyDirective] = self.finish()
        self.proxies[id]?.streams.append(stream)
        guard let resources = self.proxies[id]?.resources else { return directives }
        return directives + [.send(resources, streams: [stream])]
    }

    public mutating func close(_ stream: UInt64, at id: String) -> [ProxyDirective] {
        guard let proxy = self.proxies[id], (proxy.streams + proxy.inboundStreams).contains(stream) else { return [] }
        self.proxies[id]?.streams.removeAll { $0 == stream }
        self.proxies[id]?.inboundStreams.removeAll { $0 == stream }
        if (proxy.isInboundOnly ? proxy.inboundStreams : proxy.streams) == [stream] {
            self.remove(id, because: nil)
        } else if proxy.streams.contains(stream) {
            self.setGrant(nil, of: stream, at: id)
            self.setCaller(nil, of: stream, at: id)
        }
        return self.finish()
    }

    /// Handles a later check of a stream's token. Unknown rights end the stream, too. The proxy keeps what it has, and
    /// connects again.
    public mutating func authorized(_ stream: UInt64, at id: String, _ result: Result<Caller, XdsError>)
        -> [ProxyDirective]
    {
        guard self.proxies[id]?.streams.contains(stream) == true else { return [] }
        switch result {
        case .success(let caller): self.setCaller(caller, of: stream, at: id)
        case .failure(let error): self.direct(.end(streams: [stream], error))
        }
        return self.finish()
    }

    mutating func remove(_ id: String, because reason: XdsError?) {
        guard let proxy = self.proxies.removeValue(forKey: id) else { return }
        if let reason, !proxy.streams.isEmpty { self.direct(.end(streams: proxy.streams, reason)) }
        if !proxy.inboundStreams.isEmpty { self.direct(.end(streams: proxy.inboundStreams, .changed(id))) }
        if proxy.isInboundOnly { self.encoded[proxy.registration.service] = nil }
        self.updateNeeds(of: id)
        self.clear(.registration(id))
        self.clear(.encoding(id))
        self.clear(.relayed(id))
    }

    // MARK: - Metrics

    /// The report of a terminating gateway says which host names it can't resolve.
    mutating func reported(_ report: MetricsMessage, by id: String, at now: Instant) -> [ProxyDirective] {
        // After a restart of the agent, Envoy may report before its clusters are made again.
        guard case .terminating(let services)? = self.proxies[id]?.snapshot?.role,
            let sent: [String: EncodedResource] = self.proxies[id]?.resources?[.cluster]
        else { return [] }
        self.log(self.proxies[id]?.lookups.update(report, services, sent: sent, at: now) ?? [], ["proxy": id])
        return self.finish()
    }

    /// Nil until the proxy has its configuration.
    func counter(_ id: String) -> CountingProxy? {
        guard let snapshot = self.proxies[id]?.snapshot else { return nil }
        var proxy = CountingProxy(service: snapshot.identity.service)
        (proxy.datacenter, proxy.destinations) = (snapshot.identity.datacenter, snapshot.represented)
        if case .terminating = snapshot.role { return proxy }
        if case .sidecar = snapshot.role { proxy.destinations = [proxy.service] }
        for cluster in snapshot.clusters {
            // Envoy counts for a whole cluster. So calls that fail over count for the target that they were meant for.
            guard let target = cluster.targets.first, target.relay == nil else { continue }
            proxy.add(
                clusters: [cluster.name, MeshName.passthrough(cluster.name)], to: target.service,
                at: target.service.peer,
                subset: target.subset, readsRequests: cluster.protocol.isHTTP)
        }
        return proxy
    }
}

extension ProxyRegistration {
    func hasIdentity(of other: ProxyRegistration) -> Bool {
        self.service == other.service && self.kind == other.kind
    }
}
