import APIAnswers
import APIClient
import APIModel
import ArgumentParser
import CallRecord
import MeshPolicy
import NIOCore
import SidecarProxy
import Terminal
import Units

/// Exits with 0 when every such request gets through, 1 when it fails or some of them do, and 2 when that is unknown.
struct ConnectExplain: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain",
        abstract: "Shows which route, split, instances and intention apply to a request between two services",
        discussion: """
            Without -path, -method and -header, it checks GET / if the destination has an HTTP protocol, and a \
            connection otherwise. Exit code: 0 if the request gets through, 1 if it fails or a part of such requests does, \
            2 if that could not be determined.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("path"), help: "The request's path, with the query; / by default.") var path: String?
    @Option(name: .customLong("method"), help: "The request's method; GET by default.") var method: String?
    @Option(name: .customLong("header"), help: "A header of the request as name:value; repeatable.") var headers:
        [String] = []
    @Option(name: .customLong("peer"), help: "The destination is a service of this peer.") var peer: String?
    @Option(name: .customLong("source-peer"), help: "The source is a service of this peer.") var sourcePeer: String?
    @Argument(help: .init("Source and destination.", valueName: "source and destination")) var arguments: [String] = []

    func run() async throws {
        do {
            let report = try await self.report()
            Output.line(self.api.format == .json ? try JSONText.of(report) : report.text)
            if !report.Works { throw CommandFailure("", code: report.Doubts == nil ? 1 : 2) }
        } catch let failure as CommandFailure {
            throw failure.text.isEmpty ? failure : CommandFailure(failure.text, code: 2)
        } catch let failure as APIClientError {
            throw CommandFailure("\(failure)", code: 2)
        }
    }

    private func report() async throws -> ConnectionReport {
        guard self.arguments.count == 2 else {
            throw CommandFailure("Error: command requires exactly two arguments: source and destination")
        }
        let (origin, destination): (IntentionSource, String) = (try self.origin(), self.arguments[1])
        let source: String = origin.text
        let written = try self.request()
        let agent = ExplainingAgent(client: try self.api.client())
        // With a peer, the chain only tells the name of this datacenter.
        var chain = try await agent.chain(of: self.peer == nil ? destination : source)
        let home = chain.Datacenter
        var caller: ExplainingAgent.Caller = .init(name: source)
        if origin.peer == nil { caller = try await agent.caller(source, of: destination, at: self.peer, in: home) }
        if let other = caller.datacenter { chain = try await agent.chain(of: destination, in: other) }
        if let peer = caller.peer { chain.`Protocol` = try await agent.protocolText(of: destination, at: peer) }
        let isHTTP = ServiceProtocol(rawValue: chain.Protocol)?.isHTTP ?? false
        let request = written ?? (isHTTP ? RequestFacts(method: "GET", path: "/") : nil)
        let walk: ChainWalk =
            origin.peer == nil && caller.peer == nil
            ? ChainWalk(chain, request) : ChainWalk(straightTo: .init(service: destination, peer: caller.peer), request)
        var branches: [ConnectionReport.Branch] = []
        for branch in walk.branches {
            var explained = try await agent.explain(branch, from: source, in: home)
            if let peer = origin.peer {
                try await agent.addObstacles(to: &explained, from: peer, to: destination)
            } else {
                try await agent.addGatewayDoubts(to: &explained, branch, from: caller, to: destination)
                if let last = explained.Targets.indices.last, explained.Targets[last].Remote != true {
                    caller.notes += try await agent.zoneNotes(from: source, to: branch.targets[last])
                }
            }
            if branch.request?.path != request?.path { explained.Path = branch.request?.path }
            branches.append(explained)
        }
        let used = branches.filter { $0.Share > 0 }
        let fails = used.isEmpty || used.contains { !$0.works }
        var doubts = Set(used.flatMap(\.Targets).flatMap { $0.Doubts ?? [] }).sorted() + caller.doubts
        var notes = caller.notes
        if fails {
            // These doubts can't turn a failure into a success.
            notes += doubts
            doubts = try await agent.bypasses(used, from: caller)
        }
        if doubts.isEmpty, !fails { notes += Self.notes(on: branches) }
        // A deny is in the report already, and may concern other requests.
        let reached: [ConnectionReport.Target] = used.flatMap(\.Targets)
        let known: [FailingRow]? = await agent.client.failingCalls(from: origin.name)
        if known == nil { notes.append(FailingRow.unknown) }
        let failing: [String] = (known ?? []).filter { one in
            one.Cause != .denied && one.SourcePeer == origin.peer
                && reached.contains {
                    $0.Service.asciiLowercased == one.Destination
                        && [nil, $0.Subset.asciiLowercased].contains(one.Subset)
                }
        }.map(\.sentence)
        var report: ConnectionReport = .init(
            Source: source, Destination: destination, Protocol: chain.Protocol,
            Request: request.map { .init(Method: $0.method, Path: $0.path) },
            Route: walk.route.map { .init(Place: $0.place, Count: $0.count, Match: $0.match.text) }, Ways: branches,
            Notes: notes, Doubts: doubts.isEmpty ? nil : doubts, Works: !fails && doubts.isEmpty)
        if !failing.isEmpty {
            (report.Failing, report.Works, report.Notes, report.Doubts) = (failing, false, notes + doubts, nil)
        }
        return report
    }

    private func origin() throws -> IntentionSource {
        var origin: IntentionSource = .init(self.arguments[0])
        let peers: [String] = [origin.peer, self.sourcePeer, self.peer].compactMap { $0 }
        guard peers.count <= 1, !peers.contains("") else {
            throw CommandFailure("Error: name one peer, with either -peer or -source-peer")
        }
        if let peer = self.sourcePeer { origin.peer = peer }
        return origin
    }

    private static func notes(on branches: [ConnectionReport.Branch]) -> [String] {
        let gateway = branches.flatMap(\.Targets).compactMap { $0.Gateways?.first }.first
        return gateway.map {
            ["`serai connect status` on \($0.Node) shows whether the gateway \($0.Service) has a problem"]
        } ?? []
    }

    /// Nil if no flag describes a request.
    private func request() throws -> RequestFacts? {
        if self.path == nil, self.method == nil, self.headers.isEmpty { return nil }
        let path = self.path ?? "/"
        guard path.hasPrefix("/") else {
            throw CommandFailure("invalid value \"\(path)\" for flag -path: must begin with /")
        }
        let headers = try self.headers.map { text in
            guard let mark = text.firstIndex(of: ":"), mark != text.startIndex else {
                throw CommandFailure("invalid value \"\(text)\" for flag -header: must be name:value")
            }
            return (name: String(text[..<mark]), value: String(text[text.index(after: mark)...]))
        }
        return RequestFacts(method: (self.method ?? "GET").uppercased(), path: path, headers: headers)
    }
}

extension RequestFacts {
    /// Each as `name:value`.
    var headerLines: [String] {
        var lines: [String] = []
        for (name, values) in self.headers.sorted(by: { $0.key < $1.key }) {
            lines += values.map { "\(name == ":authority" ? "host" : name):\($0)" }
        }
        return lines
    }
}

extension InstanceRow {
    fileprivate var isGateway: Bool { self.Service.Kind == "terminating-gateway" }

    var instance: ConnectionReport.Instance {
        .init(Node: self.node, Address: "\(ProxyDefinition.Address.port(host: self.host, self.Service.Port ?? 0))")
    }
}

/// Asks the agent for everything that the report needs.
struct ExplainingAgent {
    let client: APIClient
    /// The other datacenter whose instances it reads. Nil for its own.
    var remote: String?

    typealias Row = InstanceRow<ProxyBlock>

    /// - Parameter datacenter: the datacenter of an upstream. Nil for the agent's own.
    func chain(of service: String, in datacenter: String? = nil) async throws -> AgentChain {
        try await self.client.demand(
            .GET, "/v1/discovery-chain/\(PercentEncoding.of(service))",
            query: datacenter == nil ? [] : [("compile-dc", datacenter)],
            failing: "Error reading the discovery chain of \(service)"
        ).decoded(AgentChain.Reply.self).Chain
    }

    func explain(_ branch: ChainWalk.Branch, from source: String, in datacenter: String) async throws
        -> ConnectionReport.Branch
    {
        var found = ConnectionReport.Branch(Share: branch.share, Targets: [], Reason: "")
        var lastKnown: (position: Int, target: ConnectionReport.Target)?
        for target in branch.targets {
            var explained: ConnectionReport.Target
            if let peer = target.Peer {
                explained = try await self.explain(target.Service, at: peer, from: source, branch.request)
            } else {
                explained = try await self.explain(target, in: datacenter)
            }
            var silence: String = "\(explained.Peer ?? explained.Datacenter) does not respond"
            if explained.Silent != true, await self.hasCutGateways(to: explained) {
                silence = "nothing passes the mesh gateways to \(explained.Peer ?? explained.Datacenter)"
                (explained.Silent, explained.Doubts) = (true, (explained.Doubts ?? []) + [silence])
            }
            let health: TargetHealth = .init(
                hasInstance: !explained.Instances.isEmpty, isSilent: explained.Silent == true)
            if health == .unknown, !explained.Instances.isEmpty {
                lastKnown = lastKnown ?? (found.Targets.count, explained)
                (explained.Instances, explained.Doubts, explained.Gateways) = ([], nil, nil)
                explained.Problem = "\(silence), so it comes last"
            }
            found.Targets.append(explained)
            guard health == .healthy else { continue }
            lastKnown = nil
            break
        }
        if let lastKnown { found.Targets = found.Targets.prefix(lastKnown.position) + [lastKnown.target] }
        // For a call from a peer, the report names everything that is missing.
        guard let last = found.Targets.last, last.Peer == nil,
            !last.Instances.isEmpty || IntentionSource(source).peer != nil
        else { return found }
        let verdict = try await self.verdict(from: source, to: last.Service, branch.request)
        found.Allowed = verdict.Allowed
        found.Reason = verdict.Reason ?? ""
        return found
    }

    /// Explains a target in another datacenter.
    private func explain(_ target: AgentChain.Target, at place: String) async throws -> ConnectionReport.Target {
        let far: ExplainingAgent = .init(client: self.client, remote: place)
        var found: ConnectionReport.Target = try await far.explain(target, in: place)
        let reply: AgentReply = try await far.reply(about: target.Service, "", in: "connect")
        guard reply.headers["x-consul-knownleader"] == "false" else { return found }
        found.Silent = true
        found.Doubts = (found.Doubts ?? []) + ["\(place) does not respond, so callers use its last known instances"]
        return found
    }

    private func explain(_ target: AgentChain.Target, in datacenter: String) async throws -> ConnectionReport.Target {
        let filter = target.Subset?.Filter ?? ""
        var found = ConnectionReport.Target(
            Service: target.Service, Subset: target.ServiceSubset ?? "", Datacenter: target.Datacenter ?? datacenter,
            Filter: filter,
            Instances: [], Problem: "")
        let place: String = found.Datacenter.asciiLowercased
        guard place == datacenter.asciiLowercased else {
            do {
                found = try await self.explain(target, at: place)
            } catch let error as APIClientError {
                guard let refusal = error.refusal, refusal.status == 500 else { throw error }
                found.Problem = "datacenter \(found.Datacenter) can't be reached: \(refusal.text)"
            }
            found.Remote = true
            return found
        }
        let all = try await self.rows(of: target.Service, "")
        let inMesh = all.filter { !$0.isGateway }
        let fitting = filter.isEmpty ? inMesh : try await self.rows(of: target.Service, filter).filter { !$0.isGateway }
        found.Instances = fitting.filter { $0.getsCalls(onlyPassing: target.Subset?.OnlyPassing ?? false) }.map(
            \.instance)
        var problems: [String] = []
        if !fitting.isEmpty {
            problems.append("none of \(fitting.count) instances is healthy" + Self.weights(of: fitting))
        } else if !inMesh.isEmpty {
            problems.append(
                "none of \(inMesh.count) instances fits the filter, which sees the tags and metadata of sidecars")
        }
        if all.isEmpty {
            let isOutside = try await self.outside(target).count > 0
            problems.append(
                "no instance in the mesh"
                    + (isOutside
                        ? ": it has no sidecar, and no terminating gateway that leads to it is registered" : ""))
        } else if let problem = try await self.add(all.filter(\.isGateway), to: &found, target) {
            problems.append(problem)
        }
        if found.Instances.isEmpty { found.Problem = problems.joined(separator: "; ") }
        return found
    }

    private static func weights(of rows: [Row]) -> String {
        let isByWeight: Bool = rows.contains { row in
            !row.getsCalls(onlyPassing: false) && !row.has("critical")
        }
        return isByWeight ? " and has a weight above 0" : ""
    }

    /// Adds the instances behind terminating gateways. Returns why none is reached.
    private func add(
        _ gateways: [Row], to found: inout ConnectionReport.Target, _ target: AgentChain.Target
    ) async throws -> String? {
        guard let name = gateways.first?.Service.name else { return nil }
        let outside = try await self.outside(target)
        let healthy = gateways.filter { $0.getsCalls(onlyPassing: false) }
        if outside.count == 0 { return "no instance behind the terminating gateway \(name)" }
        if outside.healthy.isEmpty {
            return "none of \(outside.count) instances behind the terminating gateway \(name) is healthy"
        }
        if healthy.isEmpty { return "the terminating gateway \(name) has no healthy instance" }
        let states = try await self.states(of: healthy, among: gateways)
        // Ignored settings stop no call. A name that does not resolve may be one of several, and causes no failover.
        let problems: [[ProxyStatus.Problem]] = states.map { state in
            (state?.Problems ?? []).filter { $0.Service == target.Service.asciiLowercased && !$0.isIgnoredSetting }
        }
        let obstacles: [String] = problems.compactMap { $0.first { !$0.isUnresolvedHost }?.Text }
        if obstacles.count == healthy.count { return obstacles.first }
        var doubts: [String] = problems.joined().map(\.Text) + Self.doubts(onHostsOf: outside.healthy)
        let unknown = zip(healthy, states).filter { $0.1 == nil }.map { $0.0.node }
        if !unknown.isEmpty, try await self.hasAccessControl() {
            doubts.append(
                "only its own agent knows whether the gateway \(name) may represent \(target.Service). "
                    + "Run `serai connect status` on \(unknown.prefix(3).joined(separator: ", "))")
        }
        if !doubts.isEmpty { found.Doubts = doubts }
        found.Instances += outside.healthy
        found.Gateways = healthy.map {
            .init(Service: $0.Service.name, Node: $0.node, Address: $0.instance.Address)
        }
        return nil
    }

    /// The instances that a terminating gateway would connect to.
    private func outside(_ target: AgentChain.Target) async throws -> (count: Int, healthy: [ConnectionReport.Instance])
    {
        // Most services have no entry. Without the right to read it, the instances are hidden, too.
        let entry: EntryRow? = try await self.entry("service-defaults/\(PercentEncoding.of(target.Service))")
        if let destination = entry?.Destination, let port = destination.Port, port > 0 {
            let addresses = (destination.Addresses ?? []).map { "\(ProxyDefinition.Address.port(host: $0, port))" }
            return (addresses.count, addresses.map { .init(Node: "", Address: $0) })
        }
        let rows = try await self.rows(of: target.Service, target.Subset?.Filter ?? "", in: "service")
        return (
            rows.count, rows.filter { $0.getsCalls(onlyPassing: target.Subset?.OnlyPassing ?? false) }.map(\.instance)
        )
    }

    /// What this agent says of each gateway. Nil for one whose Envoy is not connected to it.
    private func states(of gateways: [Row], among all: [Row]) async throws -> [ProxyStatus?] {
        let proxies = try await self.client.demand(.GET, "/v1/agent/connect/proxies", failing: "Error querying proxies")
            .decoded([ProxyStatus].self)
        return gateways.map { gateway -> ProxyStatus? in
            let id = gateway.Service.id
            // Gateways on other nodes may have the same id.
            guard self.remote == nil, all.filter({ $0.Service.id == id }).count == 1 else { return nil }
            return proxies.first { $0.ProxyID == id && $0.Connected }
        }
    }

    private func hasAccessControl() async throws -> Bool {
        try await self.client.send(.GET, "/v1/acl/token/self").status != 401
    }

    /// Only the gateway's own agent learns of failed lookups, and some seconds later. This machine's answer is a hint.
    private static func doubts(onHostsOf instances: [ConnectionReport.Instance]) -> [String] {
        let hosts = instances.compactMap { EnvoyBootstrap.Address(hostAndPort: $0.Address)?.host }
        for host in Set(hosts).filter({ IPAddress($0) == nil }).sorted().prefix(8) {
            do {
                _ = try SocketAddress.makeAddressResolvingHost(host, port: 0)
            } catch {
                return [
                    "the host name \(host) does not resolve on this machine. "
                        + "If it does not on the gateway's either, calls to it fail, and no failover takes place"
                ]
            }
        }
        return []
    }

    /// - Parameter list: `connect` for the endpoints in the mesh, or `service` for the service's own instances.
    func rows(of service: String, _ filter: String, in list: String = "connect") async throws -> [Row] {
        try await self.reply(about: service, filter, in: list).decoded([Row].self)
            .map { self.remote != nil && list == "connect" ? $0.atWANAddress : $0 }
    }

    private func reply(about service: String, _ filter: String, in list: String) async throws -> AgentReply {
        var query: [(String, String?)] = filter.isEmpty ? [] : [("filter", filter)]
        var client: APIClient = self.client
        if let remote {
            // Proxies use the last rows, too. The headers then tell of that datacenter's silence, not of this one's leader.
            query += [("dc", remote), ("stale", "")]
            client.observe = { _ in }
        }
        return try await client.demand(
            .GET, "/v1/health/\(list)/\(PercentEncoding.of(service))",
            query: query,
            failing: "Error reading the instances of \(service)"
        )
    }

    private func verdict(
        from source: String, to destination: String, _ request: RequestFacts?
    ) async throws -> IntentionVerdict {
        var query: [(String, String?)] = [("source", source), ("destination", destination), ("explain", nil)]
        if let request {
            query += [("method", request.method), ("path", request.path)]
            for line in request.headerLines { query.append(("header", line)) }
        }
        return try await self.client.demand(
            .GET, "/v1/connect/intentions/check", query: query, failing: "Error checking the intentions"
        ).decoded(IntentionVerdict.self)
    }
}

// MARK: - The source

extension ExplainingAgent {
    /// What the catalog says of the sidecars of the source. The source may also reach the mesh in ways that it does not show.
    struct Caller {
        var name: String
        var isTransparent = false
        /// The other datacenter that all of their upstreams to the destination name.
        var datacenter: String?
        /// The peer that was asked for, or that all of these upstreams name.
        var peer: String?
        var notes: [String] = []
        var doubts: [String] = []
    }

    func caller(_ source: String, of destination: String, at peer: String?, in home: String) async throws -> Caller {
        var caller = Caller(name: source, peer: peer)
        let rows = try await self.rows(of: source, "")
        if rows.isEmpty {
            let isGateway = try await self.rows(of: source, "", in: "service")
                .contains { $0.Service.Kind?.hasSuffix("-gateway") == true }
            caller.notes = [
                isGateway
                    ? "\(source) is a gateway. Whether its own routes lead to \(destination) was not checked"
                    : "the catalog has no sidecar of \(source)"
            ]
            return caller
        }
        let sidecars = rows.filter { $0.Service.Kind == "connect-proxy" }.compactMap(\.Service.Proxy)
        let shared = try await self.sharedMode(of: source)
        caller.isTransparent = sidecars.contains { ($0.mode.isEmpty ? shared : $0.mode) == "transparent" }
        let named: [ProxyBlock.Upstream] = sidecars.flatMap(\.upstreams)
            .filter { $0.destinationName.asciiLowercased == destination.asciiLowercased }
        let needsUpstream = !caller.isTransparent && sidecars.count == rows.count
        let peers: Set<String> = Set(named.map(\.destinationPeer))
        if peer == nil, needsUpstream, peers.count == 1, !peers.contains("") { caller.peer = peers.first }
        if let wanted = caller.peer {
            if !peers.contains(wanted) {
                caller.notes = [
                    "no sidecar of \(source) has the upstream \(destination) with the DestinationPeer \(wanted)"
                ]
            }
            return caller
        }
        let upstreams: [ProxyBlock.Upstream] = named.filter { $0.destinationPeer.isEmpty }
        if let other = peers.subtracting([""]).min() {
            caller.notes = ["an upstream \(destination) of \(source) leads to a peer: check it with -peer \(other)"]
        } else if upstreams.isEmpty, needsUpstream {
            caller.notes = ["no sidecar of \(source) has the upstream \(destination)"]
        }
        let others = upstreams.map(\.datacenter)
            .filter { !$0.isEmpty && $0.asciiLowercased != home.asciiLowercased }
        guard let other = others.first else { return caller }
        if needsUpstream, others.count == upstreams.count, Set(others).count == 1 {
            caller.datacenter = other
            caller.notes = ["the upstream \(destination) of \(source) has the Datacenter \(other)"]
        } else {
            caller.doubts = [
                "an upstream \(destination) of \(source) has the Datacenter \(other), which was not checked"
            ]
        }
        return caller
    }

    /// A transparent proxy does not know the services that it may not call, and treats their addresses like any other.
    func bypasses(_ branches: [ConnectionReport.Branch], from caller: Caller) async throws -> [String] {
        let denied = branches.filter { $0.Allowed == false }.compactMap(\.Targets.last).first { $0.Gateways != nil }
        guard caller.isTransparent, let denied else { return [] }
        if try await self.entry("mesh/mesh")?.TransparentProxy?.MeshDestinationsOnly == true { return [] }
        return [
            "the gateway denies it, but the transparent proxy of \(caller.name) may pass a call to the own address of "
                + "\(denied.Service) around the gateway. Set TransparentProxy.MeshDestinationsOnly in the mesh entry"
        ]
    }

    /// The `Mode` of a sidecar whose registration has none.
    private func sharedMode(of service: String) async throws -> String? {
        let own = try await self.entry("service-defaults/\(PercentEncoding.of(service))")?.Mode
        if let own, !own.isEmpty { return own }
        return try await self.entry("proxy-defaults/global")?.Mode
    }

    /// Nil if there is none that the token may read.
    private func entry(_ path: String) async throws -> EntryRow? {
        let answer = try await self.client.send(.GET, "/v1/config/\(path)")
        guard answer.status == 200 else { return nil }
        return try answer.decoded(EntryRow.self)
    }
}
