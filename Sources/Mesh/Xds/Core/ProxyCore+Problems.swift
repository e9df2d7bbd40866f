import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Registry

// What keeps proxies from working. Each problem is a warning in the log, once, and `connect status` shows it while it lasts.

extension ProxyCore {
    typealias Problem = ProxySnapshot.Problem

    struct Problems {
        /// The problems that are in no snapshot. The log contains all of them.
        var raised: [Concern: Problem] = [:]
        /// The problems of snapshots that the log contains.
        var reported: Set<Problem> = []
        /// Why a followed topic is unknown.
        var views: [ViewTopic: ClusterError] = [:]
        var rootsError: ClusterError?
    }

    /// What a problem is about. This decides which proxies have it.
    enum Concern: Hashable {
        /// The registration or the resources of the proxy with this id.
        case registration(String)
        case encoding(String)
        /// The services of the mesh gateway with this id.
        case relayed(String)
        /// The upstreams of a service's transparent proxies.
        case callable(String)
        case leaf(String)
        case roots
        case peerRoots
        case policy
        case entry(ConfigEntry.Kind)
        case certificate(CertificateReference)
        case tokenKeys(TokenProvider.Keys)
        case query(QueryCall)
        /// The filters or the endpoints of a cluster.
        case filter(String)
        case filterBudget(String)
        case endpoints(String)
        case meshGateways(String)
        /// The instances under one of the catalog's names.
        case instances(String)
        case farInstances(ViewTopic)
        /// The host name of a far mesh gateway.
        case host(String)
        case path(GatewayPath)
    }

    /// Logs the problem unless it is known already.
    /// - Parameter details: only for the log.
    mutating func raise(_ concern: Concern, _ problem: Problem, _ details: [String: String] = [:]) {
        if self.problems.raised.updateValue(problem, forKey: concern) != problem { self.log([problem], details) }
    }

    mutating func clear(_ concern: Concern) { self.problems.raised[concern] = nil }

    mutating func log(_ problems: Set<Problem>, _ details: [String: String] = [:]) {
        for problem in problems.sorted(by: { $0.text < $1.text }) {
            var details: [String: String] = details
            if !problem.service.isEmpty { details["service"] = problem.service }
            details["reason"] = problem.reason
            self.direct(.log(.warning, problem.summary, details))
        }
    }

    /// The problems of each connected proxy, by id.
    public var status: [String: [ProxyStream.Problem]] {
        var found: [String: [ProxyStream.Problem]] = [:]
        for (id, proxy) in self.proxies {
            var all = Set(proxy.snapshot?.problems ?? []).union(proxy.grants.values.flatMap(\.problems))
            all.formUnion(proxy.reaches.values.flatMap(\.problems))
            all.formUnion(self.problems.raised.filter { self.concerns($0.key, id, proxy) }.values)
            all.formUnion(proxy.lookups.problems)
            all.formUnion(self.refusedViews(of: proxy) + self.waits(of: proxy))
            found[id] = all.map {
                ProxyStream.Problem(service: $0.service, node: $0.node, text: $0.text, code: $0.code, place: $0.place)
            }.sorted {
                $0.text < $1.text
            }
        }
        return found
    }

    private func concerns(_ concern: Concern, _ id: String, _ proxy: Proxy) -> Bool {
        switch concern {
        case .registration(let other), .encoding(let other), .relayed(let other): other == id
        case .callable(let service): proxy.registration.service == service && proxy.snapshot?.redirected != nil
        case .leaf(let service): self.needs.users(of: .source(.leaf(service))).contains(id)
        case .roots, .peerRoots, .policy, .entry: true
        case .query(let call): proxy.queries.contains(call)
        case .certificate(let reference): self.needs.users(of: .certificate(reference)).contains(id)
        case .tokenKeys(let source): self.needs.users(of: .source(.tokenKeys(source))).contains(id)
        case .filter(let cluster), .filterBudget(let cluster), .endpoints(let cluster), .meshGateways(let cluster):
            proxy.clusters[cluster] != nil
        case .farInstances(let topic): self.catalog.farTopics.users(of: topic).contains { proxy.clusters[$0] != nil }
        case .host(let name): self.topics(withHost: name).contains { self.concerns(.farInstances($0), id, proxy) }
        case .path(let path): self.catalog.paths.users(of: path).contains { proxy.clusters[$0] != nil }
        case .instances(let name): self.catalog.names.users(of: name).contains { proxy.clusters[$0] != nil }
        }
    }

    // MARK: - Waiting

    /// Logs what proxies have been waiting for since the last call. A short wait is normal at a start.
    public mutating func reportLongWaits() -> [ProxyDirective] {
        for id in self.proxies.keys.sorted() {
            guard let proxy = self.proxies[id] else { continue }
            let waits = Set(self.waits(of: proxy))
            self.log(waits.filter { proxy.waits[$0] == false }, ["proxy": id])
            self.proxies[id]?.waits = Dictionary(uniqueKeysWithValues: waits.map { ($0, proxy.waits[$0] != nil) })
        }
        return self.finish()
    }

    private func waits(of proxy: Proxy) -> [Problem] {
        let summary = "a proxy waits for a part of its configuration"
        var reasons = self.missingViews(of: proxy).filter { !$0.error.isRefusal }.map {
            "the agent does not get \($0.topic.text): \($0.error)"
        }
        var remote: [Problem] = []
        for topic in proxy.clusters.keys.flatMap(self.catalog.farTopics.of) {
            guard let error = self.problems.views[topic] else { continue }
            let datacenter: String = topic.datacenter ?? self.identity.datacenter
            let place: String = Place.peer(of: datacenter).map { "peer \($0)" } ?? "datacenter \(datacenter)"
            let reason: String = "the agent does not get \(topic.local.text) from the \(place): \(error)"
            remote.append(Problem(summary: summary, reason: reason, code: .awaitsRemote))
        }
        if self.secrets.trustDomain == nil {
            reasons.append(
                "the agent does not get the root certificates: \(self.problems.rootsError?.description ?? "no answer")")
        }
        if proxy.queries.contains(where: { self.queryResults[$0] == nil }) {
            reasons.append("no server has executed its prepared queries yet")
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
        return reasons.map { Problem(summary: summary, reason: $0) } + remote
    }

    /// The views have logged these themselves.
    private func refusedViews(of proxy: Proxy) -> [Problem] {
        self.missingViews(of: proxy).filter(\.error.isRefusal).map {
            Problem(summary: "a server refuses to send \($0.topic.text)", reason: "\($0.error)")
        }
    }

    private func missingViews(of proxy: Proxy) -> [(topic: ViewTopic, error: ClusterError)] {
        if self.problems.views.isEmpty { return [] }
        var topics: Set<ViewTopic> = [.meshPolicy, .meshNames]
        if proxy.needsOverview { topics.insert(.services) }
        for cluster in proxy.clusters.keys {
            for name in self.catalog.names.of(cluster) { topics.insert(.service(named: name)) }
        }
        // Without servers, the saved state serves the proxy.
        let hasAll =
            proxy.resources != nil && proxy.clusters.keys.allSatisfy { self.catalog.destinations[$0]?.reach != nil }
        return self.problems.views.filter { topics.contains($0.key) && ($0.value.isRefusal || !hasAll) }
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
