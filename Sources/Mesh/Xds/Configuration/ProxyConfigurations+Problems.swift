import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Registry

// What keeps proxies from working. Each problem is a warning in the log, once, and `connect status` shows it while it lasts.

extension ProxyConfigurations {
    typealias Problem = ProxySnapshot.Problem

    /// What a problem is about. This decides which proxies have it.
    enum Concern: Hashable {
        /// The registration or the resources of the proxy with this id.
        case registration(String)
        case encoding(String)
        /// The upstreams of a service's transparent proxies.
        case callable(String)
        case leaf(String)
        case roots
        case policy
        case entry(ConfigEntry.Kind)
        case certificate(CertificateReference)
        case tokenKeys(TokenProvider.Keys)
        /// The filters or the endpoints of a cluster.
        case filter(String)
        case endpoints(String)
        /// The instances under one of the catalog's names.
        case instances(String)
    }

    /// Logs the problem unless it is known already.
    /// - Parameter details: only for the log.
    func raise(_ concern: Concern, _ problem: Problem, _ details: Logger.Metadata = [:]) {
        if self.problems.updateValue(problem, forKey: concern) != problem { self.log(problem, details) }
    }

    func clear(_ concern: Concern) { self.problems[concern] = nil }

    func log(_ problem: Problem, _ details: Logger.Metadata = [:]) {
        var metadata = details
        if !problem.service.isEmpty { metadata["service"] = "\(problem.service)" }
        metadata["reason"] = "\(problem.reason)"
        self.logger.warning("\(problem.summary)", metadata: metadata)
    }

    /// The problems of each connected proxy, by id.
    func status() -> [String: [ProxyStream.Problem]] {
        var found: [String: [ProxyStream.Problem]] = [:]
        for (id, proxy) in self.proxies {
            var all = Set(proxy.snapshot?.problems ?? []).union(proxy.grants.values.flatMap(\.problems))
            all.formUnion(proxy.reaches.values.flatMap(\.problems))
            all.formUnion(self.problems.filter { self.concerns($0.key, id, proxy) }.values)
            all.formUnion(proxy.lookups.problems)
            all.formUnion(self.refusedViews(of: proxy) + self.waits(of: proxy))
            found[id] = all.map { ProxyStream.Problem(service: $0.service, node: $0.node, text: $0.text) }.sorted {
                $0.text < $1.text
            }
        }
        return found
    }

    private func concerns(_ concern: Concern, _ id: String, _ proxy: Proxy) -> Bool {
        switch concern {
        case .registration(let other), .encoding(let other): other == id
        case .callable(let service): proxy.registration.service == service && proxy.snapshot?.redirected != nil
        case .leaf(let service):
            proxy.registration.service == service || proxy.snapshot?.represented.contains(service) == true
        case .roots, .policy, .entry: true
        case .certificate(let reference): proxy.snapshot?.gatewayCertificates.contains(reference) == true
        case .tokenKeys(let source): proxy.snapshot?.followedKeys.contains(source) == true
        case .filter(let cluster), .endpoints(let cluster): proxy.clusters[cluster] != nil
        case .instances(let name): self.catalog[name]?.users.contains { proxy.clusters[$0] != nil } == true
        }
    }

    // MARK: - Entries

    /// An earlier version may have stored an entry that can't be read. This decodes only the entries that have changed.
    func reportUnreadableEntries(in registry: Registry) {
        for kind in ConfigEntry.Kind.allCases {
            let known: [String: UInt64] = self.checkedEntries[kind] ?? [:]
            var (readable, unreadable): ([String: UInt64], [String]) = ([:], [])
            for document in registry.documents(kind.rawValue).value {
                if known[document.name] == document.modifyIndex || ConfigEntry(document) != nil {
                    readable[document.name] = document.modifyIndex
                } else {
                    unreadable.append(document.name)
                }
            }
            self.checkedEntries[kind] = readable
            guard !unreadable.isEmpty else {
                self.clear(.entry(kind))
                continue
            }
            let effect: String =
                kind == .serviceIntentions ? "all calls to its service are denied" : "proxies ignore it"
            self.raise(
                .entry(kind),
                Problem(
                    summary: "a stored config entry can't be read: \(effect)",
                    reason:
                        "write or delete the \(kind.rawValue) entry \(unreadable.prefix(10).joined(separator: ", "))"))
        }
    }

    // MARK: - Host names

    func reportUnresolvedNames(of id: String, in report: MetricsMessage) {
        guard case .terminating(let services)? = self.proxies[id]?.snapshot?.role else { return }
        // After a restart of the agent, Envoy may report before its clusters are made again.
        guard let sent: [String: EncodedResource] = self.proxies[id]?.resources?[.cluster] else { return }
        for problem in self.proxies[id]?.lookups.update(report, services, sent: sent, at: .now) ?? [] {
            self.log(problem, ["proxy": "\(id)"])
        }
    }

    // MARK: - Waiting

    /// Logs what proxies have been waiting for since the last call. A short wait is normal at a start.
    func reportLongWaits() {
        for id in Array(self.proxies.keys) {
            guard let proxy = self.proxies[id] else { continue }
            var waits: [Problem: Bool] = [:]
            for problem in self.waits(of: proxy) {
                if proxy.waits[problem] == false { self.log(problem, ["proxy": "\(id)"]) }
                waits[problem] = proxy.waits[problem] != nil
            }
            self.proxies[id]?.waits = waits
        }
    }

    private func waits(of proxy: Proxy) -> [Problem] {
        let summary = "a proxy waits for a part of its configuration"
        var reasons = self.missingViews(of: proxy).filter { !$0.error.isRefusal }.map {
            "the agent does not get \($0.topic.text): \($0.error)"
        }
        if self.trustDomain == nil {
            reasons.append(
                "the agent does not get the root certificates: \(self.rootsError?.description ?? "no answer")")
        }
        let registration = proxy.registration
        if let registry = self.policy.registry {
            if let kind = ConfigEntry.Kind(rawValue: registration.kind.rawValue),
                registry.configEntry(kind, registration.service).value == nil
            {
                reasons.append("there is no \(kind.rawValue) entry with the name \"\(registration.service)\"")
            } else if !proxy.grants.values.allSatisfy(\.isComplete), reasons.isEmpty {
                reasons.append("no server has said yet which services the gateway may represent")
            }
        }
        return reasons.map { Problem(summary: summary, reason: $0) }
    }

    /// The views have logged these themselves.
    private func refusedViews(of proxy: Proxy) -> [Problem] {
        self.missingViews(of: proxy).filter(\.error.isRefusal).map {
            Problem(summary: "a server refuses to send \($0.topic.text)", reason: "\($0.error)")
        }
    }

    private func missingViews(of proxy: Proxy) -> [(topic: ViewTopic, error: ClusterError)] {
        if self.viewErrors.isEmpty { return [] }
        var topics: Set<ViewTopic> = [.meshPolicy, .meshNames]
        if proxy.followsOverview { topics.insert(.services) }
        for cluster in proxy.clusters.keys {
            for name in self.destinations[cluster]?.names ?? [] { topics.insert(.service(named: name)) }
        }
        // Without servers, the saved state serves the proxy.
        let hasAll =
            proxy.resources != nil && proxy.clusters.keys.allSatisfy { self.destinations[$0]?.reach != nil }
        return self.viewErrors.filter { topics.contains($0.key) && ($0.value.isRefusal || !hasAll) }
            .map { ($0.key, $0.value) }
    }
}

extension ProxySnapshot.Problem {
    static func keepsOld(_ error: any Error) -> Self {
        Self(summary: "a proxy's new configuration can't be used: it keeps the old one", reason: "\(error)")
    }

    fileprivate var text: String {
        "\(self.summary)\(self.service.isEmpty ? "" : " (\(self.service))"): \(self.reason)"
    }
}

extension ClusterError {
    fileprivate var isRefusal: Bool { if case .refused = self { true } else { false } }
}
