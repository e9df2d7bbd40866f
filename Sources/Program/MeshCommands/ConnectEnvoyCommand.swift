import APIAnswers
import APIClient
import APIModel
import ArgumentParser
import FoundationEssentials
import Glibc
import MeshPolicy
import NIOCore
import Sockets
import Terminal
import Units

struct ConnectEnvoy: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "envoy",
        abstract: "Starts Envoy for a service or a gateway, or shows its configuration")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("sidecar-for"),
        help: .init("Run the sidecar of the service with this id (CONNECT_SIDECAR_FOR).", valueName: "id"))
    var sidecarFor = ""
    @Option(
        name: .customLong("proxy-id"),
        help: .init("Run the proxy or gateway with this id (CONNECT_PROXY_ID).", valueName: "id"))
    var proxyID = ""
    @Option(
        name: .customLong("node-name"),
        help: .init("With -proxy-id: the proxy's node. It must be the agent's own.", valueName: "name"))
    var nodeName = ""
    @OptionGroup var gateway: GatewayOptions
    @Flag(name: .customLong("bootstrap"), help: "Show Envoy's configuration as JSON instead of starting it.")
    var bootstrap = false
    @Option(
        name: .customLong("envoy-binary"),
        help: .init("Envoy's program; by default it is searched in PATH.", valueName: "file"))
    var binary = ""
    @Option(
        name: .customLong("admin-bind"),
        help: .init("Address of Envoy's admin interface. Port 0 means any free one.", valueName: "host:port"))
    var admin: String = "localhost:19000"
    @Option(
        name: .customLong("admin-access-log-path"), help: .init("Access log of the admin interface.", valueName: "file")
    )
    var adminLog = ""
    @OptionGroup var xds: XdsOptions
    @OptionGroup var prometheus: PrometheusOptions
    @Option(
        name: .customLong("envoy-ready-bind-address"),
        help: .init(
            "Address for /ready, which succeeds when Envoy is ready; a gateway's own address by default.",
            valueName: "address"))
    var readyHost = ""
    @Option(name: .customLong("envoy-ready-bind-port"), help: .init("Port for /ready.", valueName: "port"))
    var readyPort: UInt16?
    @Flag(name: .customLong("no-central-config"), help: "Ignore the proxy-defaults.") var isLocalOnly =
        false
    @Flag(name: .customLong("omit-deprecated-tags"), help: "Leave out deprecated tags of metrics.") var omitsOldTags =
        false
    @Flag(name: .customLong("enable-config-gen-logging"), help: "Write each step to standard error.")
    var logsSteps = false
    @Flag(
        name: .customLong("ignore-envoy-compatibility"),
        help: "Accepted without effect: every version of Envoy is started.")
    var ignoresVersion = false
    @Option(
        name: .customLong("envoy-version"),
        help: .init("Accepted without effect: the configuration is the same for all.", valueName: "version"))
    var envoyVersion = ""
    @Argument(parsing: .postTerminator, help: "After --: arguments for Envoy.") var envoyArguments: [String] = []

    func run() async throws {
        // Wrong flags must end the command before it registers something.
        let kind = try self.gateway.kind()
        let addresses = try self.gateway.addresses()
        try await self.api.demandOwnDatacenter()
        let agent = EnvoyAgent(client: try self.api.client())
        let about = try await agent.about()
        var settings = try self.settingsOfFlags(about, agent)
        let proxy =
            self.gateway.register
            ? try await self.register(addresses, agent) : try await self.proxy(kind, agent)
        self.step("the proxy is \(proxy.id), for the service \(proxy.source)")
        (settings.proxyID, settings.service) = (proxy.id, proxy.source)
        let shared = self.isLocalOnly ? nil : try await agent.sharedSettings()
        settings.config = EnvoySetting.merged(
            proxy.Proxy?.config.mapValues(EnvoySetting.init(json:)) ?? [:], over: shared?.config ?? [:])
        if self.adminLog.isEmpty, let logs = AccessLogs(enabledIn: shared?.accessLogs ?? [:]) {
            if logs.canOpen(runsHere: !self.bootstrap) {
                settings.accessLogs = logs
            } else {
                Output.error(
                    "Requests to the admin interface are not logged: Envoy may be unable to write AccessLogs.Path. "
                        + "Set -admin-access-log-path")
            }
        }
        self.step("its Config has the keys [\(settings.config.keys.sorted().joined(separator: ", "))]")
        settings.ready = try await self.ready(proxy, addresses, agent)
        self.step(settings.ready.map { "/ready is served at \($0.text)" } ?? "/ready is not served")
        if proxy.gateway != nil { settings.memory = EnvoyMemory.forGateway }
        if settings.admin.port == 0, settings.callsAdmin { settings.admin.port = try await self.freePort(settings) }
        for text in proxy.unheard(settings.config) + settings.withoutEffect { Output.error("\(proxy.id): \(text)") }
        for text in self.flagsWithoutEffect(settings) { Output.error(text) }
        let text = try settings.json()
        if !self.envoyArguments.contains(where: { $0.hasPrefix("--restart-epoch") }) {
            try await agent.demandFreeListeners(of: proxy, runsHere: !self.bootstrap)
        }
        if self.bootstrap { return Output.line(text) }
        for address in try settings.staticAddresses where await address.isTaken() {
            Output.error(
                "\(proxy.id): \(address.text) is in use. Unless this is a hot restart, another proxy may respond "
                    + "there: give each its own ports for /ready and metrics")
        }
        let binary = self.binary.isEmpty ? "envoy" : self.binary
        self.step("starting \(binary)")
        try EnvoyProcess.become(binary, configuration: text, arguments: self.envoyArguments)
    }

    private func step(_ text: String) { if self.logsSteps { Output.error("[DEBUG] \(text)") } }

    /// `-sidecar-for` and the flags that choose or describe another proxy exclude each other.
    private var flagsBesideSidecar: [String] {
        if self.sidecarFor.isEmpty { return [] }
        if self.gateway.register { return ["-sidecar-for has no effect beside -register"] }
        if self.givenID != nil { return ["-sidecar-for has no effect beside -proxy-id or CONNECT_PROXY_ID"] }
        let flags = [
            ("-gateway", self.gateway.kindName), ("-service", self.gateway.service), ("-address", self.gateway.lanText),
        ]
        return flags.filter { !$0.1.isEmpty }.map { "\($0.0) has no effect beside -sidecar-for" }
    }

    private func flagsWithoutEffect(_ settings: EnvoyBootstrap) -> [String] {
        var found = self.gateway.unused.map { "\($0) has no effect without -register" } + self.flagsBesideSidecar
        if self.gateway.exposesServers {
            found.append(
                "-expose-servers has no effect: the servers of two datacenters connect directly, or through a TCP proxy"
            )
        }
        if settings.config["envoy_prometheus_bind_addr"] == nil {
            found += self.prometheus.given.map {
                "\($0) has no effect without envoy_prometheus_bind_addr in the proxy's Config"
            }
        }
        if !self.readyHost.isEmpty, settings.ready == nil, (self.readyPort ?? 0) == 0 {
            found.append("-envoy-ready-bind-address has no effect without -envoy-ready-bind-port")
        }
        if settings.agentAuthority == nil, self.xds.ownAuthority(.process) != nil {
            found.append("-grpc-ca-file and -grpc-ca-path have no effect: xDS is served without TLS at this address")
        }
        if !self.envoyVersion.isEmpty {
            found.append("-envoy-version has no effect: the configuration is the same for all versions")
        }
        return found
    }

    // MARK: - Choice of the proxy

    private func proxy(_ kind: EnvoyAgent.GatewayKind?, _ agent: EnvoyAgent) async throws -> AgentService {
        if let id = self.givenID { return try await agent.proxy(id) }
        if !self.sidecarFor.isEmpty { return try await agent.sidecar(of: self.sidecarFor) }
        let name = self.gateway.service
        if let kind { return try await agent.gateway(kind, named: name.isEmpty ? nil : name) }
        if let service = Self.variable("CONNECT_SIDECAR_FOR") { return try await agent.sidecar(of: service) }
        throw CommandFailure("No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required")
    }

    private var givenID: String? { self.proxyID.isEmpty ? Self.variable("CONNECT_PROXY_ID") : self.proxyID }

    private static func variable(_ name: String) -> String? {
        ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
    }

    private func register(_ addresses: GatewayAddresses, _ agent: EnvoyAgent) async throws -> AgentService {
        let registration: GatewayRegistration = try self.gateway.registration(id: self.givenID, addresses)
        var local: Set<String> = []
        for host in [addresses.lan?.host, addresses.wan?.host].compactMap({ $0 }) {
            if await EnvoyBootstrap.Address.freePort(at: host) != nil { local.insert(host) }
        }
        if let host = addresses.lan?.host, addresses.bound.isEmpty, !local.contains(host) {
            let text = "-address \(host) is no IP address of this machine. Say with -bind-address where Envoy listens"
            // With -bootstrap, Envoy may run in another network namespace.
            guard self.bootstrap, IPAddress(host) != nil else { throw CommandFailure("Error! \(text)") }
            Output.error(text)
        }
        _ = try await agent.client.demand(
            .PUT, "/v1/agent/service/register", body: try registration.json(isLocal: local.contains),
            failing: "Error registering service \"\(registration.name)\"")
        // Only the bootstrap configuration may go to standard output.
        Output.error("Registered service: \(registration.name)")
        return try await agent.proxy(registration.id)
    }

    // MARK: - Settings

    /// Everything that does not depend on the proxy.
    private func settingsOfFlags(_ about: EnvoyAgent.About, _ agent: EnvoyAgent) throws -> EnvoyBootstrap {
        let admin = try EnvoyBootstrap.Address(resolving: self.admin, flag: "admin-bind")
        let metrics = try self.prometheus.metrics()
        try self.checkNode(about)
        let connection = try self.xds.connection(about.addresses, .process)
        self.step("the agent serves xDS at \(connection.agent.text), \(connection.usesTLS ? "with" : "without") TLS")
        var settings = EnvoyBootstrap(proxyID: "", service: "", datacenter: about.datacenter, agent: connection.agent)
        if connection.usesTLS { settings.agentAuthority = try self.xds.authority(.process, orThatOf: self.api.tls()) }
        settings.token = agent.client.token ?? ""
        settings.admin = admin
        if !self.adminLog.isEmpty { settings.adminLog = self.adminLog }
        settings.metrics = metrics
        settings.omitsOldTags = self.omitsOldTags
        return settings
    }

    private func checkNode(_ about: EnvoyAgent.About) throws {
        if self.nodeName.isEmpty { return }
        if self.givenID == nil { throw CommandFailure("Error! -node-name needs -proxy-id") }
        if self.gateway.register { throw CommandFailure("Error! -node-name can't be given with -register") }
        guard about.node?.asciiLowercased == self.nodeName.asciiLowercased else {
            throw CommandFailure(
                "Error! -node-name \(self.nodeName): this is not the agent's node, or the token may not read that node. "
                    + "An agent configures only its own proxies: register the proxy at the agent of its machine")
        }
    }

    /// Listeners of the configuration call the admin interface, so its port must be known before Envoy starts.
    private func freePort(_ settings: EnvoyBootstrap) async throws -> Int {
        guard let port = await EnvoyBootstrap.Address.freePort(at: settings.admin.host) else {
            throw CommandFailure("invalid value \"\(self.admin)\" for flag -admin-bind: no port is free there")
        }
        self.step("the admin interface gets port \(port)")
        return port
    }

    /// Where Envoy answers /ready. It never uses a port of the gateway's own listeners, as Nomad registers it, because Envoy
    /// would then refuse that listener.
    private func ready(
        _ proxy: AgentService, _ addresses: GatewayAddresses, _ agent: EnvoyAgent
    ) async throws -> EnvoyBootstrap.Address? {
        guard let place = try self.wantedReady(proxy, addresses) else { return nil }
        guard let gateway = proxy.gateway, gateway.acceptsExternalClients else { return place }
        let visitors = try await agent.listenerPorts(of: gateway, proxy.name)
        let isSaid = (self.readyPort ?? 0) > 0 || addresses.lan != nil
        if visitors.map({ !$0.contains(place.port) }) ?? isSaid { return place }
        Output.error(
            visitors == nil
                ? "/ready is not served: the gateway's listeners can't be read, and one of them may use port \(place.port)"
                : "/ready is not served: a listener of the gateway uses port \(place.port). Set another port with -envoy-ready-bind-port"
        )
        return nil
    }

    /// Without the ready flags, an ingress or API gateway uses `-address` or its registered port. A terminating gateway has its
    /// listener there.
    private func wantedReady(_ proxy: AgentService, _ addresses: GatewayAddresses) throws -> EnvoyBootstrap.Address? {
        var place = EnvoyBootstrap.Address(host: "0.0.0.0", port: Int(self.readyPort ?? 0))
        if place.port == 0 {
            guard proxy.gateway?.acceptsExternalClients == true else { return nil }
            place = addresses.lan ?? .init(host: place.host, port: proxy.Port ?? 0)
            if self.gateway.register, let bound = addresses.firstBound { place.host = bound.host }
        }
        if place.port == 0 { return nil }
        if !self.readyHost.isEmpty { place.host = self.readyHost }
        return try .init(resolving: place.text, flag: self.readyHost.isEmpty ? "address" : "envoy-ready-bind-address")
    }
}
