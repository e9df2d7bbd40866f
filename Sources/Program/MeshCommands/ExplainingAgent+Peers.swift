import APIAnswers
import APIClient
import APIModel
import HCL
import JSON
import MeshPolicy
import Terminal
import Units

// No request crosses a peering. So each side explains its own half of a call.

private struct PeeringCondition: Decodable {
    var State: String
    var Problem: String?
}

private struct PeeringState {
    /// Why no call can cross.
    var obstacle: String?
    /// Why that is not certain.
    var doubts: [String] = []
    var isSilent: Bool = false
}

private struct ServiceKindRow: Decodable {
    var Name: String
    var Kind: String?
}

extension AgentReply {
    fileprivate var hidesRows: Bool { self.headers["x-consul-results-filtered-by-acls"] == "true" }
}

extension ExplainingAgent {
    private func state(of peer: String) async throws -> PeeringState {
        let reply: AgentReply = try await self.client.send(.GET, "/v1/peering/\(PercentEncoding.of(peer))")
        if reply.status == 404 { return PeeringState(obstacle: "there is no peering named \(peer)") }
        if reply.status == 403 { return PeeringState(doubts: ["the state of the peering \(peer) needs peering:read"]) }
        try reply.demandSuccess(failing: "Error reading the peering \(peer)")
        let found: PeeringCondition = try reply.decoded(PeeringCondition.self)
        var text: String = "the peering \(peer) is \(found.State)"
        if let problem = found.Problem, !problem.isEmpty { text += " (\(problem.printable))" }
        switch found.State {
        case "ACTIVE": return PeeringState()
        case "PENDING", "TERMINATED": return PeeringState(obstacle: text)
        default: return PeeringState(doubts: [text + ", so callers use the last known instances"], isSilent: true)
        }
    }

    // MARK: - At the caller

    private func imported(_ service: String, from peer: String, in list: String = "connect") async throws -> [Row] {
        // These headers tell of the peer's silence, and not of this cluster's leader.
        var client: APIClient = self.client
        client.observe = { _ in }
        let reply: AgentReply = try await client.demand(
            .GET, "/v1/health/\(list)/\(PercentEncoding.of(service))", query: [("peer", peer), ("stale", "")],
            failing: "Error reading the instances of \(service) at the peer \(peer)")
        if reply.hidesRows { throw CommandFailure("Error: this token may not read the services of peers") }
        return try reply.decoded([Row].self)
    }

    func protocolText(of service: String, at peer: String) async throws -> String {
        let rows: [Row] = try await self.imported(service, from: peer)
        let config: [String: JSONValue]? = rows.first?.Service.Proxy?.config
        let spoken: ServiceProtocol = ServiceProtocol(rawValue: config?["protocol"]?.text ?? "") ?? .tcp
        return spoken.rawValue
    }

    func explain(
        _ service: String, at peer: String, from source: String, _ request: RequestFacts?
    ) async throws -> ConnectionReport.Target {
        let state: PeeringState = try await self.state(of: peer)
        let (obstacle, doubts): (String?, [String]) = (state.obstacle, state.doubts)
        var found: ConnectionReport.Target = .init(
            Service: service, Subset: "", Datacenter: "", Filter: "", Instances: [], Problem: obstacle ?? "", Peer: peer
        )
        if obstacle != nil { return found }
        if state.isSilent { found.Silent = true }
        let rows: [Row] = try await self.imported(service, from: peer)
        for row in rows where row.getsCalls(onlyPassing: false) {
            found.Instances.append(.init(Node: row.node.printable, Address: row.instance.Address.printable))
        }
        let command: String =
            "`\(Self.command(source, service, request))` at \(peer), where NAME is its name for this cluster"
        if !found.Instances.isEmpty {
            found.Doubts = doubts + ["only \(peer) knows its intentions. Run \(command)"]
            return found
        }
        var problem: String = "\(peer) has no healthy instance of it, or no healthy mesh gateway"
        if rows.isEmpty {
            let plain: [Row] = try await self.imported(service, from: peer, in: "service")
            problem =
                plain.isEmpty
                ? "it is not exported to this cluster, or has no instance"
                : "it is exported, but it has no sidecar, or \(peer) has no mesh gateway"
        }
        found.Problem = (doubts + ["\(problem). Run \(command)"]).joined(separator: "; ")
        return found
    }

    /// The command for the other half of the call.
    private static func command(_ source: String, _ service: String, _ request: RequestFacts?) -> String {
        var words: [String] = [source, service, "-source-peer", "NAME"]
        if let request, request != RequestFacts(method: "GET", path: "/") {
            words += ["-method", request.method, "-path", request.path]
            for line in request.headerLines { words += ["-header", line] }
        }
        let quoted: [String] = words.map { (word: String) -> String in
            let isPlain: Bool = word.allSatisfy { $0.isLetter || $0.isNumber || "-_./:".contains($0) }
            return isPlain ? word : "'" + word.replacing("'", with: "'\\''") + "'"
        }
        return "serai connect explain " + quoted.joined(separator: " ")
    }

    // MARK: - At the called service

    func addObstacles(to branch: inout ConnectionReport.Branch, from peer: String, to service: String) async throws {
        let state: PeeringState = try await self.state(of: peer)
        var obstacles: [String] = state.obstacle.map { [$0] } ?? []
        branch.add(doubts: state.doubts)
        let exported: ExportedServices = try await self.exportedServices()
        if !exported.exports(service.asciiLowercased, to: peer) {
            obstacles.append("\(service) is not exported to \(peer): add it to the entry exported-services")
        }
        let hasGateway: Bool? = try await self.hasMeshGateway()
        if hasGateway == false { obstacles.append("this datacenter has no healthy mesh gateway") }
        if hasGateway == nil { branch.add(doubts: ["this token sees no healthy mesh gateway"]) }
        if !obstacles.isEmpty { branch.Obstacles = obstacles }
    }

    private func exportedServices() async throws -> ExportedServices {
        let reply: AgentReply = try await self.client.send(.GET, "/v1/config/exported-services/default")
        if reply.status == 404 { return ExportedServices(nil) }
        try reply.demandSuccess(failing: "Error reading the exported services")
        do {
            let value: HCLValue = try HCLDocument.parse(reply.body, syntax: .json, file: "the response")
            return ExportedServices(try ConfigEntry(unvalidated: value))
        } catch {
            throw CommandFailure("Error reading the exported services: \(error)")
        }
    }

    // MARK: - Mesh gateways

    /// Only an agent whose proxies call the target probes the way there.
    func hasCutGateways(to target: ConnectionReport.Target) async -> Bool {
        guard target.Remote == true || target.Peer != nil,
            let proxies = try? await self.client.send(.GET, "/v1/agent/connect/proxies").decoded([ProxyStatus].self)
        else { return false }
        let datacenter: String? = target.Peer == nil ? target.Datacenter.asciiLowercased : nil
        return proxies.flatMap(\.Problems).contains {
            $0.isOfCutGateways && $0.Peer == target.Peer && $0.Datacenter == datacenter
                && $0.Service.asciiLowercased == target.Service.asciiLowercased
        }
    }

    /// Whether one is healthy. Nil if that is unknown.
    private func hasMeshGateway() async throws -> Bool? {
        let query: [(String, String?)] = self.remote == nil ? [] : [("dc", self.remote), ("stale", "")]
        let reply: AgentReply = try await self.client.send(.GET, "/v1/internal/ui/services", query: query)
        guard reply.status == 200 else { return nil }
        for service in try reply.decoded([ServiceKindRow].self) where service.Kind == "mesh-gateway" {
            let rows: [Row] = try await self.rows(of: service.Name, "", in: "service")
            if rows.contains(where: { $0.getsCalls(onlyPassing: false) }) { return true }
        }
        return reply.hidesRows ? nil : false
    }

    /// A missing gateway is only a doubt, because sidecars may differ in their modes.
    func addGatewayDoubts(
        to found: inout ConnectionReport.Branch, _ branch: ChainWalk.Branch, from caller: Caller, to destination: String
    ) async throws {
        guard let (target, chained) = Array(zip(found.Targets, branch.targets)).last,
            !target.Instances.isEmpty, target.Remote == true || target.Peer != nil
        else { return }
        let own: String? = try await self.gatewayMode(of: caller, to: destination)
        let mode: MeshGatewayMode = MeshGatewayMode(rawValue: own ?? chained.meshGatewayMode) ?? .direct
        var places: [String?] = mode == .local ? [nil] : []
        if mode != .direct, target.Peer == nil { places.append(target.Datacenter.asciiLowercased) }
        if mode == .local, target.Peer != nil {
            found.add(doubts: [
                "the mesh gateways here pass calls to a peer only if their own MeshGateway.Mode is local"
            ])
        }
        for place in places {
            guard try await Self(client: self.client, remote: place).hasMeshGateway() == false else { continue }
            let name: String = place ?? "this datacenter"
            found.add(doubts: ["MeshGateway.Mode is \(mode.rawValue), but \(name) has no healthy mesh gateway"])
        }
    }

    /// Nil if the caller's sidecars have none.
    private func gatewayMode(of caller: Caller, to destination: String) async throws -> String? {
        let rows: [Row] = try await self.client.demand(
            .GET, "/v1/health/connect/\(PercentEncoding.of(caller.name))", query: [("merge-central-config", nil)],
            failing: "Error reading the instances of \(caller.name)"
        ).decoded([Row].self)
        let sidecars: [ProxyBlock] = rows.compactMap(\.Service.Proxy)
        let peer: String = caller.peer ?? ""
        let upstreams: [ProxyBlock.Upstream] = sidecars.flatMap(\.upstreams).filter {
            $0.destinationName.asciiLowercased == destination.asciiLowercased && $0.destinationPeer == peer
        }
        let modes: [String] = upstreams.map(\.meshGateway.mode) + sidecars.map(\.meshGateway.mode)
        return modes.first { !$0.isEmpty }
    }
}

extension ConnectionReport.Branch {
    fileprivate mutating func add(doubts: [String]) {
        guard !doubts.isEmpty, let last = self.Targets.indices.last else { return }
        self.Targets[last].Doubts = (self.Targets[last].Doubts ?? []) + doubts
    }
}
