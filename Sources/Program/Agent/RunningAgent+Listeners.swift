import AgentConfig
import ClusterAPI
import ConsulTakeover
import DNSServer
import HTTPAPI
import LocalAgent
import Logging
import NIOCore
import Protocol
import Replica
import Server
import Sockets
import Statsd
import Synchronization
import Threads
import Units

// The ports of a node for its clients.
extension RunningAgent {
    func openListeners(_ group: any EventLoopGroup) async throws {
        for address in ListeningHosts.of(self.configuration.dnsAddresses) {
            guard let port = self.configuration.ports.dns else { break }
            let names = DNSServer(
                settings: try Self.dnsSettings(self.configuration),
                listener: Self.dnsListener(self.configuration, address, port),
                cluster: self.role.cluster, callers: self.access.callers, audit: self.audit,
                token: self.access.tokenForNames,
                ownRows: { [local = self.local] in await local.ownRows(of: $0, over: $1) }, group: group,
                logger: self.logger, seed: DNSServer.countingSeeds(),
                wallTime: { UInt32(truncatingIfNeeded: SystemClock.wallTime() / 1_000_000_000) }, times: self.nameTimes)
            try await names.start()
            self.listeners.withLock { $0.names.append(names) }
        }
        if let port = self.configuration.ports.http {
            for address in ListeningHosts.of(self.configuration.httpAddresses) {
                try await self.listen(address, port, nil, group)
            }
        }
        if let port = self.configuration.ports.https, let settings = self.configuration.https {
            let tls: ServerTLS
            do {
                tls = try ServerTLS(settings) { [role = self.role] in role.credentials }
            } catch {
                throw AgentFailure("HTTPS can't be served: \(error)")
            }
            self.listeners.withLock { $0.tls = tls }
            for address in ListeningHosts.of(self.configuration.httpsAddresses) {
                try await self.listen(address, port, tls, group)
            }
        }
        self.succession.sockets?.close()
        try await self.answerForAgents(group)
        let publishing = Task { [role = self.role, logger = self.logger] in
            await PublishedAuthority.write(role, logger)
        }
        let sender: StatsdSender = StatsdSender(
            self.configuration.telemetry, hostName: AgentConfiguration.Machine.current.hostName, logger: self.logger)
        let telemetry: Task<Void, Never> = Task { [local = self.local, http = self.http] in
            await sender.run { await local.metrics() + http.metrics }
        }
        self.listeners.withLock { ($0.publishing, $0.telemetry) = (publishing, telemetry) }
    }

    /// Returns when the address is bound. Throws when that fails.
    private func listen(
        _ address: String, _ port: Int, _ tls: ServerTLS?, _ group: any EventLoopGroup
    ) async throws {
        let bound = AsyncStream.makeStream(of: Result<Void, AgentFailure>.self)
        let isBound = Mutex(false)
        let flag = tls == nil ? "-http-port" : "-https-port"
        let place = address.hasPrefix("unix://") ? address : MemberText.withPort(address, port)
        let logger = self.logger
        let listener =
            address.hasPrefix("unix://")
            ? self.http.makeListener(
                socketPath: String(address.dropFirst(7)), permissions: self.configuration.unixSockets, tls: tls,
                group: group
            ) { failure in
                isBound.withLock { $0 = true }
                bound.continuation.yield(failure.map { .failure(AgentFailure("\($0)")) } ?? .success(()))
            }
            : self.http.makeListener(
                host: address, port: port, tls: tls,
                inherited: self.succession.sockets?.take(host: address, port: port),
                group: group
            ) { _ in
                isBound.withLock { $0 = true }
                bound.continuation.yield(.success(()))
            }
        let run = Task {
            do {
                try await listener.run()
            } catch {
                let reason = SocketFailure.text(listening: error, flag: flag)
                // Errors before that are reported to whoever starts the agent, so they are not logged here.
                if isBound.withLock({ $0 }) {
                    logger.error("HTTP listener failed", metadata: ["address": "\(place)", "error": "\(reason)"])
                }
                bound.continuation.yield(.failure(AgentFailure("can't listen for HTTP on \(place): \(reason)")))
            }
            bound.continuation.finish()
        }
        self.listeners.withLock { listeners in
            listeners.http.append(listener)
            listeners.runs.append(run)
        }
        for await result in bound.stream { return try result.get() }
        throw AgentFailure("can't listen for HTTP on \(place)")
    }

    /// Client agents forward complete requests to this server. It answers them as if they had arrived here directly.
    private func answerForAgents(_ group: any EventLoopGroup) async throws {
        guard case .server(let server) = self.role else { return }
        let http = self.http
        let listening = self.listeners.withLock { $0.names.first }
        let names =
            try listening
            ?? DNSServer(
                settings: Self.dnsSettings(self.configuration),
                listener: Self.dnsListener(self.configuration, "127.0.0.1", 0), cluster: server,
                callers: self.access.callers, audit: self.audit, token: self.access.tokenForNames, group: group,
                logger: self.logger, seed: DNSServer.countingSeeds(),
                wallTime: { UInt32(truncatingIfNeeded: SystemClock.wallTime() / 1_000_000_000) }, times: self.nameTimes)
        // This DNS server does not listen, but it must be in the list so that reloads reach it.
        if listening == nil { self.listeners.withLock { $0.names.append(names) } }
        server.setHandlers(
            http: { request, agent in await http.respond(to: request, origin: agent) },
            httpOnLoop: { http.respondOnLoop(to: $0, origin: $1, $2, $3) },
            dns: { question, agent, token in
                await names.answer(
                    packet: [UInt8](question.packet), overTCP: question.tcp, client: [UInt8](question.client),
                    from: agent, token: token)
            })
    }

    func sayWhoIsHere() {
        let identity = self.role.cluster.identity
        func places(_ hosts: [String], _ port: Int?) -> Logger.MetadataValue {
            guard let port else { return "-" }
            return "\(hosts.map { MemberText.withPort($0, port) }.joined(separator: ","))"
        }
        let configuration: AgentConfiguration = self.configuration
        self.logger.info(
            "Serai agent running",
            metadata: [
                "version": "\(ReplicaVersion.reported)", "serai_version": "\(SeraiVersion.number)",
                "node": "\(identity.nodeName)", "id": "\(identity.nodeUUID)",
                "datacenter": "\(identity.datacenter)", "server": "\(self.configuration.server)",
                "http": places(configuration.httpAddresses, configuration.ports.http),
                "https": places(configuration.httpsAddresses, configuration.ports.https),
                "dns": places(configuration.dnsAddresses, configuration.ports.dns),
                "rpc": places([identity.advertiseAddress], configuration.server ? Int(identity.serverPort) : nil),
            ])
    }
}
