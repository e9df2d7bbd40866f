import ClusterAPI
import LocalAgent
import MeshPolicy
import Protocol
import Units

// `Expose.Checks`. A check goes through its sidecar once Envoy has accepted its listener. The saved state has the names of
// those listeners, with their addresses. So a restarted agent knows the way before Envoy connects again.

extension ProxyCore {
    struct Checks {
        var range: Range<Int> = ExposedChecks.usualPorts
        /// The assigned ports, by proxy and resource name.
        var ports: [String: [String: Int]] = [:]
        /// The address from which this machine reaches a proxy, by proxy.
        var sources: [String: String] = [:]
        /// The accepted listeners, by proxy and check.
        var listeners: [String: [String: ExposedChecks.Listener]] = [:]
        var hasNewListeners: Bool = false
    }

    /// All accepted listeners by check, if they have changed since the last call.
    mutating func takeCheckListeners() -> [String: ExposedChecks.Listener]? {
        guard self.checks.hasNewListeners else { return nil }
        self.checks.hasNewListeners = false
        var all: [String: ExposedChecks.Listener] = [:]
        for id in self.checks.listeners.keys.sorted() {
            all.merge(self.checks.listeners[id] ?? [:]) { first, _ in first }
        }
        return all
    }

    mutating func restoreCheckPorts() {
        for id in self.chains.keys {
            let ports: [String: Int] = self.heldCheckListeners(of: id).mapValues(\.port)
            if !ports.isEmpty { self.checks.ports[id] = ports }
        }
    }

    mutating func forgetChecks(of id: String) {
        (self.checks.ports[id], self.checks.sources[id]) = (nil, nil)
        self.findCheckListeners(of: id)
    }

    /// Call this when the targets of checks or a maintenance have changed.
    mutating func checksChanged() {
        for id in self.checks.ports.keys {
            self.findCheckListeners(of: id)
            guard let proxy = self.proxies[id] else { continue }
            if proxy.snapshot?.exposedChecks.map(\.target) != self.checkTargets(of: proxy.registration) {
                self.work.outdated.insert(id)
            }
        }
        for (id, proxy) in self.proxies {
            let wasDraining: Bool = proxy.resources?[.filter][ReadinessFilter.name] != nil
            if wasDraining != self.isDraining(proxy) { self.work.unassembled.insert(id) }
        }
    }

    func isDraining(_ proxy: Proxy) -> Bool {
        proxy.registration.kind != .sidecar && self.registrations.state.isInMaintenance(proxy.registration.id)
    }

    mutating func findCheckListeners(of id: String) {
        var found: [String: ExposedChecks.Listener] = [:]
        if self.checks.ports[id] != nil, let registration = try? self.registration(of: id) {
            let held: [String: ExposedChecks.Listener] = self.heldCheckListeners(of: id)
            for target in self.checkTargets(of: registration) {
                guard var listener = held[target.resourceName] else { continue }
                if ["0.0.0.0", "::"].contains(listener.host) {
                    listener.host = registration.address.isEmpty ? "127.0.0.1" : registration.address
                }
                found[target.checkID] = listener
            }
        }
        if self.isStopping || found == self.checks.listeners[id] ?? [:] { return }
        self.checks.listeners[id] = found.isEmpty ? nil : found
        self.checks.hasNewListeners = true
    }

    /// Gives each check a port that no other check of this machine has.
    mutating func exposeChecks(of registration: ProxyRegistration, in snapshot: inout ProxySnapshot) {
        let id: String = registration.id
        let old: [String: Int] = self.checks.ports.removeValue(forKey: id) ?? [:]
        guard registration.kind == .sidecar, registration.exposesChecks || snapshot.settings.expose.checks else {
            return
        }
        let addresses: [String] = [
            "127.0.0.0/8", "::1", self.identity.advertiseAddress, snapshot.publicAddress.0,
            self.checks.sources[id] ?? "",
        ]
        let sources: [AddressRange] = addresses.compactMap { AddressRange.orAddress($0) }
        let own: [Int] = snapshot.writtenPorts
        var ports: [String: Int] = [:]
        for target in self.checkTargets(of: registration) {
            let name: String = target.resourceName
            let kept: Int? = old[name].flatMap { self.checks.range.contains($0) && !own.contains($0) ? $0 : nil }
            let taken: [Int] = own + Array(old.values) + Array(ports.values)
            guard let port = kept ?? self.freeCheckPort(for: name, besides: taken) else {
                let reason: String = "no port from ports.expose_min_port to ports.expose_max_port is free"
                snapshot.problems.append(Problem(summary: "a sidecar can't expose a check", reason: reason))
                continue
            }
            ports[name] = port
            snapshot.exposedChecks.append(ExposedCheck(target: target, port: port, sources: sources))
        }
        self.checks.ports[id] = ports
    }

    /// The search begins at a port that the name decides. Exposed paths often have the first ones, and may be registered later.
    private func freeCheckPort(for name: String, besides own: [Int]) -> Int? {
        var taken: Set<Int> = Set(own)
        for ports in self.checks.ports.values { taken.formUnion(ports.values) }
        for proxy in self.proxies.values { taken.formUnion(proxy.snapshot?.writtenPorts ?? []) }
        let range: Range<Int> = self.checks.range
        let start: Int = Int(name.suffix(4), radix: 16) ?? 0
        for step in 0..<range.count {
            let port: Int = range.lowerBound + (start + step) % range.count
            if !taken.contains(port) { return port }
        }
        return nil
    }

    /// A sidecar gets only the checks of its own service, and none that asks another host.
    private func checkTargets(of registration: ProxyRegistration) -> [CheckTarget] {
        let state: LocalState = self.registrations.state
        guard let service = state.service(registration.serviceID),
            service.name.asciiLowercased == registration.service.asciiLowercased
        else { return [] }
        let hosts: [String] = [
            "localhost", "127.0.0.1", "::1", "0.0.0.0", registration.localAddress, registration.address,
            service.address.isEmpty ? self.identity.advertiseAddress : service.address,
        ]
        return state.checkTargets(of: service.id).filter { target in
            hosts.contains { $0.asciiLowercased == target.host }
        }
    }

    /// By resource name.
    private func heldCheckListeners(of id: String) -> [String: ExposedChecks.Listener] {
        var found: [String: ExposedChecks.Listener] = [:]
        for name in (self.chains[id] ?? [:]).keys where name.hasPrefix(ExposedCheck.prefix) {
            guard let parts = ListenerName(name) else { continue }
            found[parts.label] = ExposedChecks.Listener(host: parts.address, port: parts.port)
        }
        return found
    }
}

extension ProxySnapshot {
    fileprivate var writtenPorts: [Int] {
        var ports: [Int] = [self.publicAddress.1, self.registration.localPort]
        ports += self.exposedPaths.map(\.listenerPort)
        ports += self.registration.localPorts.map(\.port)
        for upstream in self.registration.upstreams {
            if case .port(_, let port) = upstream.bind { ports.append(port) }
        }
        return ports
    }
}
