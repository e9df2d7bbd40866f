import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

/// The other routes of `/v1/agent/…`, which concern the process itself (see Consul's API documentation, "Agent").
struct AgentHandlers {
    let agent: any LocalAgentAPI

    func description(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var description = await self.agent.description()
        self.count(await self.agent.state(), into: &description)
        let member = await self.agent.members(wide: false).first { $0.name == api.cluster.identity.nodeName }
        return .json(request, capacity: 4096) { writer in
            writer.object { writer in
                writer.field("Config") { self.config(api, description, &$0) }
                writer.field("DebugConfig") { self.debugConfig(api, description, &$0) }
                writer.field("Coord") { $0.raw(json: api.cluster.coordinate?.json ?? Array("null".utf8)) }
                writer.field("Member") { writer in
                    if let member { MemberRow.write(member, to: &writer) } else { writer.null() }
                }
                writer.field("Stats") { $0.encode(JSONMap(description.stats.map { ($0.section, JSONMap($0.values)) })) }
                writer.field("Meta") { $0.mapOrEmpty(.init(description.nodeMeta)) }
                writer.field("xDS") { self.xDS(description, &$0) }
                // All values here must be objects, because clients decode this as a map of maps.
            }
        }
    }

    /// The ports where proxies get their configuration, or -1. Nomad and `connect envoy` use them.
    private func xDS(_ description: AgentDescription, _ writer: inout JSONWriter) {
        writer.object { writer in
            writer.object("SupportedProxies") { writer in
                writer.field("envoy", ["1.40.0"])
            }
            writer.field("Port", description.grpcPort)
            writer.object("Ports") { writer in
                writer.field("Plaintext", description.grpcPort)
                writer.field("TLS", description.grpcTLSPort)
            }
        }
    }

    private func config(_ api: HTTPAPI, _ description: AgentDescription, _ writer: inout JSONWriter) {
        let identity = api.cluster.identity
        writer.object { writer in
            writer.field("Datacenter", identity.datacenter)
            writer.field("PrimaryDatacenter", api.cluster.primaryDatacenter ?? identity.datacenter)
            writer.field("NodeName", identity.nodeName)
            writer.field("NodeID", description.chosenID ?? identity.nodeUUID)
            writer.field("Revision", description.revision)
            writer.field("Server", identity.role == .server)
            writer.field("Version", description.version)
            writer.field("SeraiVersion", SeraiVersion.number)
            writer.field("BuildDate", description.buildDate)
            if let minimum = description.sessionTTLMinimum { writer.field("SessionTTLMin", minimum.rawValue) }
        }
    }

    /// Consul has several hundred entries here. These are the ones that clients use.
    private func debugConfig(_ api: HTTPAPI, _ description: AgentDescription, _ writer: inout JSONWriter) {
        let identity = api.cluster.identity
        let numbers: [(StaticString, Int)] = [
            ("GRPCPort", description.grpcPort), ("GRPCTLSPort", description.grpcTLSPort), ("DNSPort", identity.dnsPort),
            ("HTTPPort", identity.httpPort), ("ServerPort", identity.serverPort),
            ("KVMaxValueSize", api.settings.kvMaximumValue.rawValue),
            ("TxnMaxReqLen", api.settings.txnMaximumBody.rawValue),
        ]
        writer.object { writer in
            writer.field("Datacenter", identity.datacenter)
            writer.field("PrimaryDatacenter", api.cluster.primaryDatacenter ?? identity.datacenter)
            writer.field("NodeName", identity.nodeName)
            writer.field("NodeID", description.chosenID ?? identity.nodeUUID)
            writer.field("BindAddr", description.bindAddress)
            writer.object("Logging") { $0.field("LogLevel", description.logLevel) }
            writer.field("AdvertiseAddrLAN", identity.advertiseAddress)
            // Clients use this field to find the address for a join. Serai has no gossip port, so this is the server port.
            let host =
                identity.advertiseAddress.contains(":") ? "[\(identity.advertiseAddress)]" : identity.advertiseAddress
            writer.field("SerfAdvertiseAddrLAN", "tcp://\(host):\(identity.serverPort)")
            writer.field("ACLDefaultPolicy", api.defaultPolicy)
            writer.field("ACLsEnabled", api.callers.isEnabled)
            writer.field("DefaultQueryTime", GoDuration.format(api.settings.defaultWait))
            writer.field("MaxQueryTime", GoDuration.format(api.settings.maximumWait))
            writer.field("SessionTTLMin", GoDuration.format(description.sessionTTLMinimum ?? .zero))
            writer.field("Revision", description.revision)
            writer.field("ServerMode", identity.role == .server)
            writer.field("ConnectEnabled", description.connectEnabled)
            for (name, number) in numbers { writer.field(name, number) }
            let address = "\(host):\(identity.dnsPort)"
            writer.field("DNSAddrs", identity.dnsPort > 0 ? ["tcp://\(address)", "udp://\(address)"] : [])
            writer.field("Version", description.version)
        }
    }

    /// Adds the numbers of this agent's checks and services to its statistics.
    private func count(_ state: LocalState, into description: inout AgentDescription) {
        let counts: [(name: String, value: Int)] = [
            ("check_monitors", state.checks.count { $0.type == "script" || $0.type == "docker" }),
            ("check_ttls", state.checks.count { $0.type == "ttl" }), ("checks", state.checks.count),
            ("services", state.services.count),
        ]
        let values = counts.map { (name: $0.name, value: String($0.value)) }
        if let place = description.stats.firstIndex(where: { $0.section == "agent" }) {
            description.stats[place].values.insert(contentsOf: values, at: 0)
        } else {
            description.stats.insert(("agent", values), at: 0)
        }
    }

    func version(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let description = await self.agent.description()
        return .json(request) { writer in
            writer.object {
                $0.field("SHA", description.revision)
                $0.field("BuildDate", description.buildDate)
                $0.field("HumanVersion", description.version)
                $0.field("FIPS", "")
                $0.field("SeraiVersion", SeraiVersion.number)
            }
        }
    }

    func members(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.member)
        // Any non-empty text means true.
        let wide = !request.query["wan"].isEmpty
        if !["", "_all"].contains(request.query["segment"]) {
            if wide { throw APIError(400, "Cannot provide a segment with wan=true") }
            throw APIError(500, "Network segments are not supported in this version of Consul")
        }
        // Among datacenters, a member's name is that of its node with a suffix.
        let members = await self.agent.members(wide: wide).filter { member in
            let suffix: String.Index? = wide ? member.name.lastIndex(of: ".") : nil
            return request.caller.permits(.read(.node, suffix.map { String(member.name[..<$0]) } ?? member.name))
        }
        var response: APIResponse = .json(request, capacity: members.count * 400) { writer in
            writer.array(members.filtered(by: filter)) { MemberRow.write($1, to: &$0) }
        }
        // Only a leader notices that a member is gone.
        if let view = try? api.server.currentView, !view.knownLeader {
            response.mark = ReadHeaders(index: nil, knownLeader: false, lastContact: view.lastContact)
        }
        return response
    }

    func join(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let address = request.restText
        if address.isEmpty { throw APIError(400, "Missing address to join") }
        // A caller must not make the agent run a program, or send its credentials to an endpoint. Other errors repeat the
        // address, and this text may contain secrets.
        if address.contains("=") {
            throw APIError(
                400,
                "Only retry_join in the agent's configuration can ask a cloud provider or a program; name an address")
        }
        do throws(LocalAgentError) {
            try await self.agent.join(address)
        } catch {
            throw APIError(error)
        }
        return .empty
    }

    func leave(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        do throws(LocalAgentError) {
            try await self.agent.leave()
        } catch {
            throw APIError(error)
        }
        return .empty
    }

    func forceLeave(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing node name") }
        let prune = request.query.has("prune")
        do throws(LocalAgentError) {
            try await self.agent.forceLeave(name, prune: prune)
        } catch {
            throw APIError(error)
        }
        return .empty
    }

    func reload(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        do throws(LocalAgentError) {
            let outcome: ReloadOutcome = try await self.agent.reload()
            let response: APIResponse = .empty.warning(of: outcome.warnings)
            if outcome.needsRestart.isEmpty { return response }
            return response.with("X-Serai-Needs-Restart", outcome.needsRestart.joined(separator: ", "))
        } catch {
            throw APIError(error)
        }
    }

    func nodeMaintenance(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let enabled = try request.enable()
        let reason = request.query["reason"]
        return try await request.changing { [agent = self.agent] () async throws(LocalAgentError) in
            try await agent.request(.maintainNode(enabled: enabled, reason: reason), by: nil)
        }
    }
}
