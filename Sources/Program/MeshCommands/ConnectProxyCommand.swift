import APIClient
import ArgumentParser
import Logging
import NIOPosix
import SidecarProxy
import Terminal
import Units

struct ConnectProxy: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "proxy", abstract: "Runs the built-in proxy: mTLS for a service, without Envoy")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("sidecar-for"),
        help: .init("Run the sidecar of the service with this id.", valueName: "id"))
    var sidecarFor: String?
    @Option(
        name: .customLong("proxy-id"), help: .init("Run the proxy with this id.", valueName: "id"))
    var proxyID: String?
    @Option(
        name: .customLong("service"),
        help: .init("Run a proxy for this service from flags instead of a registration.", valueName: "name"))
    var service: String?
    @Option(
        name: .customLong("upstream"),
        help: .init(
            "With -service: a service and the local port that leads to it, such as db:8181; repeatable.",
            valueName: "name:port"))
    var upstreams: [String] = []
    @Option(
        name: .customLong("listen"),
        help: .init("With -service: address for connections from the mesh.", valueName: "host:port"))
    var listen: String?
    @Option(
        name: .customLong("service-addr"),
        help: .init("With -service: address of the service itself.", valueName: "host:port"))
    var application: String?
    @Flag(name: .customLong("register"), help: "With -listen: register the proxy at the agent while it runs.")
    var register: Bool = false
    @Option(
        name: .customLong("register-id"),
        help: .init("With -register: the end of the proxy's id, for several proxies at one agent.", valueName: "suffix")
    )
    var suffix: String = ""
    @Option(
        name: .customLong("log-level"), help: .init("trace, debug, info, warn or error.", valueName: "level"))
    var logLevel: String = "info"

    func run() async throws {
        try await self.api.demandOwnDatacenter()
        var agent = try self.api.client()
        // The proxy waits for its agent, and each entry of its log is one line.
        agent.adviceWithoutAgent = ""
        var logger = Logger(label: "proxy") { StreamLogHandler.standardError(label: $0) }
        guard let level = Logger.Level(rawValue: self.logLevel == "warn" ? "warning" : self.logLevel) else {
            throw CommandFailure("invalid value \"\(self.logLevel)\" for flag -log-level")
        }
        logger.logLevel = level
        let proxy = SidecarProxy(api: agent, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        let definition: ProxyDefinition? = try self.definition()
        guard self.register || self.suffix.isEmpty else { throw CommandFailure("-register-id needs -register") }
        if self.register {
            let registration = try SelfRegistration(definition, suffix: self.suffix, agent: agent, logger: logger)
            if let definition { await proxy.apply(definition) }
            let keeping: Task<Void, any Error> = Task { try await registration.keep(for: proxy) }
            let signals = Signals { _ in keeping.cancel() }
            defer { withExtendedLifetime(signals) {} }
            let result: Result<Void, any Error> = await keeping.result
            await proxy.stop()
            try result.get()
        } else if let definition {
            await proxy.apply(definition)
            // Runs until a signal ends the process.
            while !Task.isCancelled { try await Task.sleep(for: .seconds(86_400)) }
            await proxy.stop()
        } else {
            let (id, asked): (String, EnvoyAgent) = (try await self.registered(agent), EnvoyAgent(client: agent))
            // The proxy waits for an agent or a registration that is not there yet.
            if let registration = try? await asked.proxy(id) {
                try await asked.demandFreeListeners(of: registration, runsHere: true)
            }
            await proxy.serve(proxyID: id)
        }
    }

    private func registered(_ agent: APIClient) async throws -> String {
        if let proxyID { return proxyID }
        guard let sidecarFor else {
            throw CommandFailure("One of -sidecar-for, -proxy-id and -service must be given")
        }
        do {
            return try await SidecarSearch.proxy(for: sidecarFor, agent)
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    /// Nil when the proxy is registered at the agent. Package access is for the tests.
    public func definition() throws -> ProxyDefinition? {
        guard let service else {
            guard self.upstreams.isEmpty, self.listen == nil, self.application == nil else {
                throw CommandFailure(
                    "-upstream, -listen and -service-addr need -service; a registered proxy has its own")
            }
            return nil
        }
        guard self.sidecarFor == nil, self.proxyID == nil else {
            throw CommandFailure("-service can't be given with -sidecar-for or -proxy-id")
        }
        guard (self.listen == nil) == (self.application == nil) else {
            throw CommandFailure("-listen and -service-addr must be given together")
        }
        guard self.listen != nil || !self.upstreams.isEmpty else {
            throw CommandFailure("With -service, -upstream or -listen must be given")
        }
        return ProxyDefinition(
            service: service, listen: try self.listen.map { try Self.address($0, "listen") },
            application: try self.application.map { try Self.address($0, "service-addr") },
            upstreams: try self.upstreams.map(Self.upstream))
    }

    private static func upstream(_ text: String) throws -> ProxyDefinition.Upstream {
        guard let mark = text.firstIndex(of: ":"), mark != text.startIndex else {
            throw CommandFailure(
                "invalid value \"\(text)\" for flag -upstream: must be a service and a port, such as db:8181")
        }
        let address = String(text[text.index(after: mark)...])
        return ProxyDefinition.Upstream(
            service: String(text[..<mark]), listen: try self.address(address, "upstream"))
    }

    /// Parses `host:port`, `[v6]:port`, or only a port, which means this machine.
    private static func address(_ text: String, _ flag: String) throws -> ProxyDefinition.Address {
        let mark = text.lastIndex(of: ":")
        let host = mark.map { text[..<$0].filter { $0 != "[" && $0 != "]" } } ?? ""
        let port = mark.map { String(text[text.index(after: $0)...]) } ?? text
        guard let port = Int(port), (1...65_535).contains(port) else {
            throw CommandFailure("invalid value \"\(text)\" for flag -\(flag): its port must be from 1 to 65535")
        }
        return .port(host: host.isEmpty ? "127.0.0.1" : String(host), port)
    }
}
