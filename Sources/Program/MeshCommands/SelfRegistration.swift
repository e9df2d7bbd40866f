import APIClient
import JSON
import Logging
import NIOCore
import SidecarProxy
import Terminal
import Units

/// Keeps a built-in proxy registered at its agent while it runs: `connect proxy -register`. Names and ids are Consul's.
struct SelfRegistration: Sendable {
    private let id: String
    private let body: [UInt8]
    private let agent: APIClient
    private let logger: Logger

    /// A third of the check's TTL.
    private static let heartbeat: Duration = .seconds(10)
    private static let retryPause: Duration = .seconds(1)
    /// The time for callers to learn of the deregistration, before the proxy closes its port.
    private static let lingering: Duration = .seconds(1)

    /// - Parameter suffix: of the id; "" for none.
    init(_ definition: ProxyDefinition?, suffix: String, agent: APIClient, logger: Logger) throws {
        guard let definition, case .port(let host, let port)? = definition.listen else {
            throw CommandFailure(
                "-register needs -service, -listen and -service-addr: it tells callers where the proxy listens")
        }
        let name: String = definition.service + "-proxy"
        let id: String = suffix.isEmpty ? name : "\(name)-\(suffix)"
        let check: [String: Any] = ["CheckID": id + "-ttl", "Name": "proxy heartbeat", "TTL": "30s"]
        // Without an address, callers use that of the node.
        let address: String = EnvoyBootstrap.Address(host: host, port: port).isEverywhere ? "" : host
        let fields: [String: Any] = [
            "Kind": "connect-proxy", "ID": id, "Name": name, "Address": address, "Port": port,
            "Proxy": ["DestinationServiceName": definition.service], "Check": check,
        ]
        self.id = id
        self.body = try JSONValue(tree: fields).encoded()
        self.agent = agent
        self.logger = logger
    }

    /// Runs until the task is cancelled, and then deregisters. Waits for an agent that is down.
    /// - Throws: if the agent refuses the first registration for good, or if the registration stays behind.
    func keep(for proxy: SidecarProxy) async throws {
        var wasRegistered: Bool = false
        var lastFailure: String = ""
        while !Task.isCancelled {
            do {
                try await self.put("/v1/agent/service/register", self.body).demandSuccess(
                    failing: "Error registering \(self.id)")
                self.logger.info("registered the proxy", metadata: ["id": "\(self.id)"])
                wasRegistered = true
                while !Task.isCancelled {
                    try await self.report(proxy)
                    lastFailure = ""
                }
            } catch {
                if !wasRegistered, let refusal = (error as? APIClientError)?.refusal, refusal.isFinal {
                    let advice: String =
                        refusal.status == 403
                        ? "The token needs service:write for the service, and for its name followed by -proxy."
                        : "Check -service, -listen and -register-id."
                    throw CommandFailure("\(error)\n\(advice)")
                }
                self.logger.log(
                    level: lastFailure == "\(error)" ? .debug : .warning,
                    "could not keep the proxy registered; trying again",
                    metadata: ["id": "\(self.id)", "reason": "\(error)"])
                lastFailure = "\(error)"
                try? await Task.sleep(for: Self.retryPause)
            }
        }
        // The pauses need a task that is not cancelled.
        try await Task { try await self.deregister() }.value
    }

    /// Updates the check, and returns when the next update is due.
    private func report(_ proxy: SidecarProxy) async throws {
        let isListening: Bool = await proxy.isListening
        let update: [String: String] =
            isListening
            ? ["Status": "passing", "Output": "The proxy listens"]
            : ["Status": "critical", "Output": "The proxy does not listen yet: see its log"]
        try await self.put("/v1/agent/check/update/\(PercentEncoding.of(self.id))-ttl", try JSONText.body(update))
            .demandSuccess(failing: "Error updating the check")
        let due: ContinuousClock.Instant = .now + Self.heartbeat
        while !Task.isCancelled, ContinuousClock.now < due, await proxy.isListening == isListening {
            try? await Task.sleep(for: isListening ? Self.heartbeat : .milliseconds(100))
        }
    }

    private func deregister() async throws {
        var failure: String = ""
        for attempt in 0..<3 {
            if attempt > 0 { try await Task.sleep(for: Self.retryPause) }
            do {
                let reply: AgentReply = try await self.put(
                    "/v1/agent/service/deregister/\(PercentEncoding.of(self.id))", nil)
                if reply.status == 404 { return }
                try reply.demandSuccess()
                self.logger.info("deregistered the proxy", metadata: ["id": "\(self.id)"])
                return try await Task.sleep(for: Self.lingering)
            } catch {
                failure = "\(error)"
            }
        }
        throw CommandFailure(
            "Error deregistering \(self.id): \(failure)\nIf it is still registered, run: serai services deregister -id \(self.id)"
        )
    }

    /// Cancelling does not end the request. Otherwise the agent could apply a registration after the deregistration.
    private func put(_ path: String, _ body: [UInt8]?) async throws -> AgentReply {
        try await Task { try await self.agent.send(.PUT, path, body: body, timeout: .seconds(10)) }.value
    }
}
