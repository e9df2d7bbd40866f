import FoundationEssentials
import GRPC
import KubeMapping
import Logging
import NIOCore
import NIOPosix
import NIOSSL
import Protocol
import SwiftProtobuf
import Synchronization
import WebClient

/// Runs the application's probes by the kubelet's rules. Anybody who reaches the pod may ask, so the result is only a status.
public final class ApplicationProbes: Sendable {
    private struct BadStatus: Error, CustomStringConvertible {
        let code: Int
        var description: String { "status \(self.code)" }
    }

    private let pod: MeshedPod
    private let logger: Logger
    private let web: WebClient
    /// The last result of each probe. Only changes are logged.
    private let results = Mutex<[Int: Int]>([:])

    public init(of pod: MeshedPod, logger: Logger) {
        var settings = WebClient.Settings()
        settings.tls.certificateVerification = CertificateVerification.none
        settings.tls.trustRoots = .certificates([])
        settings.offersHTTP2 = true
        self.web = WebClient(settings: settings)
        self.pod = pod
        self.logger = logger
    }

    /// 200 for a success. A failure has the application's HTTP status, or else 503.
    public func status(of index: Int) async -> Int {
        guard self.pod.plan.probes.indices.contains(index) else { return 404 }
        let probe: SidecarPlan.Probe = self.pod.plan.probes[index]
        do {
            try await within(.seconds(max(1, probe.timeoutSeconds))) { try await self.run(probe) }
            self.results.withLock { $0[index] = 200 }
            return 200
        } catch {
            let status: Int = (error as? BadStatus)?.code ?? 503
            let last: Int? = self.results.withLock { $0.updateValue(status, forKey: index) }
            if last != status {
                let reason: String = Task.isCancelled ? "no answer in time" : "\(error)"
                self.logger.warning(
                    "a probe of the application fails", metadata: ["port": "\(probe.port)", "reason": "\(reason)"])
            }
            return status
        }
    }

    /// Envoy calls the service's port at 127.0.0.1, so only that address counts there. Another port may have the pod's address.
    private func run(_ probe: SidecarPlan.Probe) async throws {
        do {
            try await self.run(probe, at: "127.0.0.1")
        } catch {
            guard probe.port != self.pod.plan.port, Self.isUnreachable(error) else { throw error }
            try await self.run(probe, at: self.pod.address)
        }
    }

    private static func isUnreachable(_ error: any Error) -> Bool {
        if case .unreachable? = error as? WebError { return true }
        if case .unreachable? = error as? GRPCError { return true }
        return error is IOError
    }

    private func run(_ probe: SidecarPlan.Probe, at host: String) async throws {
        let group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton
        switch probe.kind {
        case .http, .https: try await self.get(probe, at: host)
        case .tcp:
            let address = try SocketAddress(ipAddress: host, port: probe.port)
            let channel: any Channel = try await ClientBootstrap(group: group)
                .connectTimeout(.seconds(Int64(max(1, probe.timeoutSeconds)))).connect(to: address).get()
            channel.close(promise: nil)
        case .grpc:
            var request = GRPCHealthCheckRequest()
            request.service = probe.service
            let answer: [UInt8] = try await GRPCClient(host: host, port: probe.port, group: group)
                .ask("/grpc.health.v1.Health/Check", try request.serializedBytes())
            let response = try GRPCHealthCheckResponse(serializedBytes: answer)
            if response.status != .serving { throw SidecarFailure("gRPC status \(response.status)") }
        }
    }

    // MARK: - HTTP

    /// The application sees the pod's address as the host. A redirect to another host is not followed, and is a success.
    private func get(_ probe: SidecarPlan.Probe, at host: String) async throws {
        var url = try WebURL("\(probe.kind.rawValue)://pod\(probe.path)")
        url.place = .host(self.pod.address, port: probe.port)
        var headers: HeaderFields = Self.headers(of: probe)
        for _ in 0..<10 {
            var request = WebRequest("GET", url)
            if case .host(_, let port) = url.place { request.url.place = .host(host, port: port) }
            request.headers = headers
            if !headers.contains(name: "Host") { request.headers.add(name: "Host", value: url.authority) }
            let response: WebResponse = try await self.web.send(request)
            let code: Int = response.status.code
            if code >= 400 { throw BadStatus(code: code) }
            guard [301, 302, 303, 307, 308].contains(code),
                let location: String = response.headers.first(name: "Location"), !location.isEmpty
            else { return try await Self.skim(response.body) }
            let page: URL? = URL(string: "\(url.scheme.rawValue)://\(url.authority)\(url.target)")
            guard let next: URL = URL(string: location, relativeTo: page) else {
                throw SidecarFailure("the Location of a redirect is no URL")
            }
            url = try WebURL(next.absoluteString)
            if url.host != self.pod.address { return }
            if URL(string: location)?.scheme != nil { headers.remove(name: "Host") }
        }
        throw SidecarFailure("stopped after 10 redirects")
    }

    /// An empty value removes a default.
    private static func headers(of probe: SidecarPlan.Probe) -> HeaderFields {
        var headers = HeaderFields()
        for header in probe.headers { headers.add(name: header.name, value: header.value) }
        for (name, usual) in [("User-Agent", "kube-probe/serai"), ("Accept", "*/*")] {
            if !headers.contains(name: name) { headers.add(name: name, value: usual) }
            if headers.first(name: name) == "" { headers.remove(name: name) }
        }
        return headers
    }

    /// The first 10 KiB of a body must arrive in time.
    private static func skim(_ body: WebBody) async throws {
        var size: Int = 0
        for try await piece in body {
            size += piece.readableBytes
            if size >= 10 << 10 { return }
        }
    }
}
