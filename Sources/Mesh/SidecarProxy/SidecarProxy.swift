import APIAnswers
import APIClient
import Logging
import MeshPolicy
import NIOCore
import Synchronization
import Units

/// The built-in sidecar proxy: mutual TLS for one service on the connection level, without Envoy. The agent's HTTP API
/// tells it everything about the mesh. When the agent is unavailable, it continues with the last known state.
public actor SidecarProxy {
    private let api: any AgentAPI
    private let group: any EventLoopGroup
    private let logger: Logger
    private var run: ProxyRun?
    /// The id of the registration. Nil if flags define the proxy.
    private var id: String?
    /// The upstreams that the log names as unusable.
    private var unusable: [String] = []
    /// The settings that the log names as ignored.
    private var ignored: Set<String> = []

    public init(api: any AgentAPI, group: any EventLoopGroup, logger: Logger) {
        self.api = api
        self.group = group
        self.logger = logger
    }

    /// Follows the registration of a proxy and applies its changes. Returns when the task is cancelled.
    public func serve(proxyID: String) async {
        self.id = proxyID
        let logger = self.logger
        let follower = BlockingQuery(
            api: self.api, path: "/v1/agent/service/\(PercentEncoding.of(proxyID))", isHashed: true)
        await follower.run(AgentService.self) { proxy in
            if let definition = proxy.definition {
                await self.report(unusable: proxy.unusableUpstreams)
                await self.report(ignored: proxy.settingsWithoutEffect)
                await self.apply(definition)
            } else {
                logger.error("this service is not a proxy: it is ignored", metadata: ["id": "\(proxyID)"])
            }
        } failed: { error, count in
            // The proxy may be registered later and is then served.
            if count == 3 {
                logger.warning(
                    (error as? APIClientError)?.refusal?.status == 404
                        ? "the proxy is not registered yet" : "could not get the proxy's registration from the agent",
                    metadata: ["id": "\(proxyID)", "reason": "\(error)"])
            }
        }
        await self.stop()
    }

    private func report(unusable: [String]) {
        for name in unusable where !self.unusable.contains(name) {
            self.logger.warning(
                "an upstream gets no listener: it needs a LocalBindPort, and no prepared query, peer, namespace or partition",
                metadata: ["upstream": "\(name)"])
        }
        self.unusable = unusable
    }

    private func report(ignored: [String]) {
        for sentence in ignored where !self.ignored.contains(sentence) {
            self.logger.warning("a setting of this proxy is ignored", metadata: ["reason": "\(sentence)"])
        }
        self.ignored = Set(ignored)
    }

    /// If only the upstreams differ, they are opened and closed one by one. After any other change, the proxy restarts.
    public func apply(_ definition: ProxyDefinition) async {
        if let run, run.isSame(definition) { return await run.apply(definition.upstreams) }
        await self.stop()
        let run = ProxyRun(definition, id: self.id, api: self.api, group: self.group, logger: self.logger)
        self.run = run
        await run.apply(definition.upstreams)
    }

    /// Closes everything.
    public func stop() async {
        let run = self.run
        self.run = nil
        await run?.stop()
    }

    /// The numbers of open connections from the mesh and from this machine.
    public var connections: (inbound: Int, outbound: Int) { self.run?.connections ?? (0, 0) }

    /// True if the proxy accepts connections from the mesh.
    public var isListening: Bool { self.run?.isListening ?? false }
}

/// Serves one definition.
private actor ProxyRun {
    private nonisolated let definition: ProxyDefinition
    private nonisolated let state: ProxyState
    private nonisolated let id: String?
    private let api: any AgentAPI
    private let group: any EventLoopGroup
    private let logger: Logger
    private var leaf: AgentLeaf?
    private var roots: AgentRoots?
    private var rules: ConnectionRules?
    private var tasks: [Task<Void, Never>] = []
    private var upstreams: [ProxyDefinition.Upstream: Task<Void, Never>] = [:]
    private var isStopped = false

    init(_ definition: ProxyDefinition, id: String?, api: any AgentAPI, group: any EventLoopGroup, logger: Logger) {
        self.definition = definition
        self.id = id
        self.state = ProxyState(definition, logger: logger)
        self.api = api
        self.group = group
        self.logger = logger
    }

    nonisolated func isSame(_ other: ProxyDefinition) -> Bool {
        var other = other
        other.upstreams = self.definition.upstreams
        return other == self.definition
    }

    nonisolated var connections: (inbound: Int, outbound: Int) { (self.state.inbound.count, self.state.outbound.count) }

    nonisolated var isListening: Bool { self.state.listener.withLock { $0?.isActive ?? false } }

    func apply(_ wanted: [ProxyDefinition.Upstream]) {
        if self.isStopped { return }
        if self.tasks.isEmpty { self.begin() }
        for (upstream, task) in self.upstreams where !wanted.contains(upstream) {
            task.cancel()
            self.upstreams[upstream] = nil
        }
        for upstream in wanted where self.upstreams[upstream] == nil {
            self.upstreams[upstream] = Task { await self.serve(upstream) }
        }
    }

    func stop() async {
        self.isStopped = true
        let tasks = self.tasks + self.upstreams.values
        self.tasks = []
        self.upstreams = [:]
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
        // The listener refers to the state.
        self.state.listener.withLock { $0 = nil }
        self.state.inbound.closeAll()
        self.state.outbound.closeAll()
    }

    // MARK: - Information from the agent

    private func begin() {
        let service = PercentEncoding.of(self.definition.service)
        let rules = RuleFollower(service: self.definition.service, proxyID: self.id, api: self.api, logger: self.logger)
        self.tasks = [
            Task {
                await self.follow(AgentLeaf.self, "/v1/agent/connect/ca/leaf/\(service)", "certificate") {
                    await self.apply($0)
                }
            },
            Task {
                await self.follow(AgentRoots.self, "/v1/agent/connect/ca/roots", "roots") { await self.apply($0) }
            },
            Task { await rules.run(leaf: { await self.leaf }, { await self.enforce($0) }) },
            Task { await self.state.calls.run(proxyID: self.id, self.api, self.logger) },
        ]
        guard let address = self.definition.listen, let application = self.definition.application else { return }
        let (state, ports) = (self.state, self.definition.ports)
        self.tasks += [
            Task {
                let listener = InboundListener(state: state, application: application, ports: ports)
                let mayOpen: @Sendable () -> Bool = { state.inbound.hasRules && !state.needsEnvoy.withLock { $0 } }
                await self.listen(address, for: "the mesh", mayOpen: mayOpen) { group in
                    let channel: any Channel = try await listener.open(address, on: group)
                    state.listener.withLock { $0 = channel }
                    if !mayOpen() { channel.close(promise: nil) }
                    return channel
                }
            }
        ]
    }

    private nonisolated func follow<Value: Decodable & Sendable>(
        _ type: Value.Type, _ path: String, _ what: String,
        _ take: @escaping @Sendable (Value) async -> Void
    ) async {
        let logger = self.logger
        await BlockingQuery(api: self.api, path: path).run(type, take) { error, count in
            logger.complain(that: what, failed: error, count)
        }
    }

    private func enforce(_ rules: ConnectionRules) {
        let old: ConnectionRules? = self.rules
        self.rules = rules
        let mayCall: Bool = rules.OutboundNeedsEnvoy == nil
        let needsEnvoy: Bool = rules.InboundNeedsEnvoy != nil
        self.state.needsEnvoy.withLock { $0 = needsEnvoy }
        if needsEnvoy { self.state.listener.withLock { $0 }?.close(promise: nil) }
        let ended: Int = self.state.inbound.enforce(rules)
        self.state.outbound.allow { _ in mayCall }
        if ended > 0, rules.InboundNeedsEnvoy == nil {
            self.logger.info("closed connections that intentions no longer allow", metadata: ["count": "\(ended)"])
        }
        if self.definition.listen != nil {
            self.report(rules.InboundNeedsEnvoy, after: old?.InboundNeedsEnvoy, direction: "inbound")
        }
        self.report(rules.OutboundNeedsEnvoy, after: old?.OutboundNeedsEnvoy, direction: "outbound")
        for setting in rules.Ignored ?? [] where old?.Ignored?.contains(setting) != true {
            self.logger.warning(
                "a setting of this proxy is ignored",
                metadata: ["reason": "\(setting) has no effect: only Envoy obeys it"])
        }
    }

    private func report(_ settings: [String]?, after old: [String]?, direction: String) {
        if settings == old { return }
        guard let names = settings?.joined(separator: ", ") else {
            return self.logger.info("this proxy accepts connections again", metadata: ["direction": "\(direction)"])
        }
        self.logger.error(
            "this proxy refuses all connections, because only Envoy can enforce a setting",
            metadata: ["direction": "\(direction)", "setting": "\(names)"])
    }

    private func apply(_ leaf: AgentLeaf) {
        self.leaf = leaf
        self.renew()
    }

    private func apply(_ roots: AgentRoots) {
        self.roots = roots
        self.renew()
    }

    /// Uses the new certificates for new connections; existing connections stay. If the new certificates are unusable,
    /// the old ones stay in use.
    private func renew() {
        guard let leaf, let roots else { return }
        do {
            self.state.use(try ProxyCredentials(leaf, roots))
        } catch {
            self.logger.error("the agent's certificates can't be used", metadata: ["reason": "\(error)"])
        }
    }

    // MARK: - Listening

    private func serve(_ upstream: ProxyDefinition.Upstream) async {
        let path = UpstreamPath()
        let follower = UpstreamFollower(upstream, path, api: self.api, logger: self.logger) { [state] in
            state.credentials?.identity.datacenter
        }
        let listener = UpstreamListener(state: self.state, upstream: upstream, path: path)
        let mayOpen: @Sendable () -> Bool = { [state] in path.isKnown && state.outbound.hasRules }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await follower.run() }
            group.addTask {
                await self.listen(upstream.listen, for: upstream.service, mayOpen: mayOpen) { group in
                    try await listener.open(on: group)
                }
            }
        }
    }

    /// Opens a listener as soon as there are certificates, and keeps it open until the task is cancelled. If the
    /// address is not available, it tries again.
    private nonisolated func listen(
        _ address: ProxyDefinition.Address, for whom: String, mayOpen: @Sendable () -> Bool,
        _ open: @Sendable (any EventLoopGroup) async throws -> any Channel
    ) async {
        var lastFailure = ""
        while !Task.isCancelled {
            guard self.state.credentials != nil, mayOpen() else {
                try? await Task.sleep(for: .milliseconds(50))
                continue
            }
            do {
                let channel = try await open(self.group)
                self.logger.info("listening", metadata: ["address": "\(address)", "for": "\(whom)"])
                await withTaskCancellationHandler {
                    try? await channel.closeFuture.get()
                } onCancel: {
                    channel.close(promise: nil)
                }
            } catch {
                defer { lastFailure = "\(error)" }
                self.logger.log(
                    level: lastFailure == "\(error)" ? .debug : .error, "can't listen on an address; trying again",
                    metadata: ["address": "\(address)", "reason": "\(error)"]
                )
                try? await Task.sleep(for: .seconds(2))
            }
        }
    }
}
