import KubeClient
import KubeMapping
import Logging
import NIOCore
import Synchronization
import WebClient
import WebServer

/// Serves the metrics of Envoy and of the application as one page. Anybody who reaches the pod may read it.
final class PodMetrics: Sendable {
    /// For each of the two sources.
    private static let mostBytes: Int = 16 << 20

    private let settings: SidecarPlan.Metrics
    private let logger: Logger
    private let web = WebClient(settings: WebClient.Settings())
    private let outage: Mutex<Outage>

    init(_ settings: SidecarPlan.Metrics, logger: Logger) {
        self.settings = settings
        self.logger = logger
        self.outage = Mutex(Outage("reading the application's metrics", logger: logger))
    }

    /// Runs until it is cancelled.
    func serve() async throws {
        var limits = WebServer.Limits()
        // Each response is in memory.
        limits.connections = 4
        limits.stopTime = .milliseconds(200)
        let server = try await WebServer(
            port: self.settings.port, limits: limits, logger: self.logger, handler: { await self.respond(to: $0) })
        try await server.run()
    }

    private func respond(to request: WebServer.Request) async -> WebServer.Response {
        guard request.path == self.settings.path else { return WebServer.Response(status: 404, text: "") }
        var response = WebServer.Response(status: 200, text: "")
        response.contentType = "text/plain; version=0.0.4; charset=utf-8"
        do {
            response.body = try await self.read("/stats/prometheus", at: SidecarPlan.adminPort)
        } catch {
            return WebServer.Response(status: 503, text: "Envoy does not respond")
        }
        guard self.settings.applicationPort != 0 else { return response }
        var success: Int = 1
        do {
            response.body += try await self.read(self.settings.applicationPath, at: self.settings.applicationPort)
            self.outage.withLock { $0.end() }
        } catch {
            success = 0
            self.outage.withLock { $0.note(error) }
        }
        // Consul's sidecars have this series, too.
        response.body += "\nconsul_merged_service_metrics_success \(success)\n".utf8
        return response
    }

    private func read(_ path: String, at port: Int) async throws -> [UInt8] {
        var request = WebRequest("GET", try WebURL("http://127.0.0.1:\(port)\(path)"))
        request.timeout = .seconds(4)
        request.headers.add(name: "Accept", value: "text/plain; version=0.0.4")
        let response: WebResponse = try await self.web.send(request)
        guard response.status.code == 200 else { throw SidecarFailure("status \(response.status.code)") }
        return Array(try await response.body.collect(upTo: Self.mostBytes).readableBytesView)
    }
}
