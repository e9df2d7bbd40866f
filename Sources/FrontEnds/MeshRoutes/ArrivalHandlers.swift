import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import JSON
import LocalAgent
import MeshPolicy
import NIOCore
import Protocol
import Registry
import Units

/// Routes of our own: which proxies still enforce old intentions. Each node tells its server what its proxies have confirmed.
/// A server compares that with its own state, so it also finds the proxies of an agent that has not heard of a change.
struct ArrivalHandlers: Sendable {
    private typealias Reports = [String: IntentionLedger.Report]

    let mesh: any MeshAPI

    func record(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(403, "only agents can use this route")
        }
        guard let proxies = MeshWire.decode([HeldIntentions].self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a list of proxies")
        }
        self.mesh.intentions?.record(proxies, of: node)
        return .bool(request, true)
    }

    /// The reports that this server has from the nodes with proxies of `?destination`.
    func reports(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent else { throw APIError(403, "only agents can use this route") }
        let registry: Registry = try await api.view(.stale).registry
        let proxies: [GuardingProxy] = registry.proxies(guarding: request.query["destination"]) { _ in true }
        let nodes: Set<String> = Set(proxies.map(\.instance.node.asciiLowercased))
        let reports: Reports = self.mesh.intentions?.reports.filter { nodes.contains($0.key) } ?? [:]
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(reports)))
    }

    /// Without `?destination`, or with `*`, for all services whose intentions the token may read.
    func outdated(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let destination: String = request.query.first("destination") ?? Intention.anyone
        let caller: Caller = request.caller
        guard let ledger = self.mesh.intentions else { throw APIError(404, "this process knows no proxies") }
        let registry: Registry = try await api.view(.default).registry
        let proxies: [GuardingProxy] = registry.proxies(guarding: destination) { caller.permits(.read(.intention, $0)) }
        var others: [OtherServer] = []
        if !proxies.isEmpty {
            let target: String = "\(NodePath.heldIntentions)?destination=\(PercentEncoding.of(destination))"
            others = try await api.server.askOthers(PeerHTTPRequest("GET", target), timeout: .milliseconds(400))
        }
        // An agent may have moved from one server to another.
        var reports: Reports = ledger.reports
        for answer in others.compactMap(\.answer) {
            reports.merge(MeshWire.decode(Reports.self, answer.body) ?? [:]) { $0.age <= $1.age ? $0 : $1 }
        }
        var rows: [OutdatedProxies.Proxy] = []
        for proxy in proxies {
            guard var row = proxy.outdated(by: reports[proxy.instance.node.asciiLowercased], registry) else { continue }
            if !caller.permits(.read(.node, proxy.instance.node)) { row.Node = nil }
            if !caller.permits(.read(.service, proxy.instance.name)), !caller.permits(.write(.intention, proxy.service))
            {
                row.ProxyID = nil
            }
            rows.append(row)
        }
        let stamp: String? =
            caller.permits(.read(.intention, destination)) ? registry.intentionStamp(of: destination) : nil
        return .json(
            request, encoding: OutdatedProxies(rows, stamp: stamp, otherDatacenters: api.cluster.otherDatacenters))
    }
}

/// A sidecar or terminating gateway, with a service whose intentions it enforces.
struct GuardingProxy {
    var service: String
    var instance: ServiceInstance

    /// Nil if the proxy is up to date, does not run, or has no agent.
    func outdated(by report: IntentionLedger.Report?, _ registry: Registry) -> OutdatedProxies.Proxy? {
        guard let agent = registry.check(Registry.agentCheckID, onNode: self.instance.node) else { return nil }
        var row: OutdatedProxies.Proxy = .init(
            service: self.service, id: self.instance.id, node: self.instance.node, reason: .unreported, isPending: false
        )
        if let report {
            guard let held = report.proxies.first(where: { $0.proxy == self.instance.id }) else { return nil }
            if let stamps = held.stamps {
                guard let stamp = stamps[self.service.asciiLowercased],
                    stamp != registry.intentionStamp(of: self.service)
                else { return nil }
            }
            (row.Reason, row.Pending) = (held.obstacle, !held.isOverdue)
        }
        if agent.status == .critical { (row.Reason, row.Pending) = (.agentFailed, false) }
        return row
    }
}

extension Registry {
    func proxies(guarding destination: String, where isShown: (String) -> Bool) -> [GuardingProxy] {
        guard destination == Intention.anyone else {
            guard isShown(destination) else { return [] }
            return self.meshEndpoints(of: destination).value.filter { !$0.service.kind.isEmpty }
                .map { GuardingProxy(service: destination, instance: $0.service) }
        }
        var all: [GuardingProxy] = []
        self.forEachSidecar { instance in
            guard let service = instance.proxiedService, isShown(service) else { return }
            all.append(GuardingProxy(service: service, instance: instance))
        }
        for gateway in self.allTerminatingGateways().value {
            let instances: [ServiceInstance] = self.instances(ofService: gateway.name).value.map(\.service)
                .filter { $0.kind == ConfigEntry.Kind.terminatingGateway.rawValue }
            for behind in self.services(behindGateway: gateway.name).value where isShown(behind.service) {
                all += instances.map { GuardingProxy(service: behind.service, instance: $0) }
            }
        }
        return all
    }
}
