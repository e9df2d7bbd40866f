import GRPC
import NIOCore
import Protocol
import SwiftProtobuf
import Units

/// Calls `grpc.health.v1.Health/Check`. Passing when the response is SERVING.
public struct GRPCProbe: Probe, Equatable {
    public var address: HostPort
    /// "" for the server as a whole.
    public var service: String
    public var tls: ProbeTLS?

    static let path: String = "/grpc.health.v1.Health/Check"

    public init(address: HostPort, service: String = "", tls: ProbeTLS? = nil) {
        self.address = address
        self.service = service
        self.tls = tls
    }

    /// Parses `host:port` or `host:port/service`; nil for any other text.
    public init?(_ target: String, tls: ProbeTLS? = nil) {
        let parts = target.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let address = HostPort(parts[0]) else { return nil }
        self.init(address: address, service: parts.count > 1 ? String(parts[1]) : "", tls: tls)
    }

    public var target: String { self.service.isEmpty ? self.address.text : "\(self.address.text)/\(self.service)" }

    public var mayUseTLS: Bool { self.tls != nil }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        GRPCProber(probe: self, plan: plan, group: group)
    }
}

/// Calls the gRPC health service, with a new connection for each probe.
struct GRPCProber: Prober {
    private let target: GRPCProbe
    private let plan: CheckPlan
    private let sidecar: HostPort?
    private let client: Result<GRPCClient, any Error>

    /// - Parameter sidecar: gets the call in place of the probe's address.
    init(probe: GRPCProbe, plan: CheckPlan, group: any EventLoopGroup, sidecar: HostPort? = nil) {
        self.target = probe
        self.plan = plan
        self.sidecar = sidecar
        self.client = Result {
            let (host, port) = (sidecar?.host ?? probe.address.host, sidecar?.port ?? probe.address.port)
            let tls = try probe.tls?.client(host: host, protocols: ["h2"])
            return GRPCClient(
                host: host, port: port, authority: probe.tls?.serverName,
                tls: tls.map { GRPCClient.TLS(context: $0.context, serverName: $0.serverName) }, group: group)
        }
    }

    func probe() async -> ProbeResult {
        do {
            let status = try await self.ask()
            if status == .serving {
                return ProbeResult(
                    status: .passing, output: "gRPC check \(self.target.target): success",
                    isRelayed: self.sidecar != nil)
            }
            let name = GRPCProber.name(of: status)
            return ProbeResult(
                status: .critical, output: "gRPC \(self.target.target) serving status: \(name)",
                isRelayed: self.sidecar != nil)
        } catch {
            return ProbeResult(status: .critical, output: self.reason(error))
        }
    }

    private func ask() async throws -> GRPCHealthCheckResponse.ServingStatus {
        var request = GRPCHealthCheckRequest()
        request.service = self.target.service
        let answer = try await self.client.get().ask(
            GRPCProbe.path, try request.serializedBytes(), timeout: self.plan.timeout.timeAmount)
        return try GRPCHealthCheckResponse(serializedBytes: answer).status
    }

    private static func name(of status: GRPCHealthCheckResponse.ServingStatus) -> String {
        switch status {
        case .unknown: "UNKNOWN"
        case .serving: "SERVING"
        case .notServing: "NOT_SERVING"
        case .serviceUnknown: "SERVICE_UNKNOWN"
        case .UNRECOGNIZED(let number): "\(number)"
        }
    }

    /// The error text in the words of Go's gRPC client.
    private func reason(_ error: any Error) -> String {
        guard let error = error as? GRPCError else {
            return "rpc error: code = Unavailable desc = \(ConnectFailure.reason(error))"
        }
        let text: String =
            switch error {
            case .status(.deadlineExceeded, _): "context deadline exceeded"
            case .status(_, let text): text
            case .unreachable(let cause):
                if let dialling = ConnectFailure.dialling((self.sidecar ?? self.target.address).text, cause) {
                    "connection error: desc = \"transport: Error while dialing: \(dialling)\""
                } else {
                    "error reading from server: \(ConnectFailure.reason(cause))"
                }
            case .untrusted(let cause):
                "connection error: desc = \"transport: authentication handshake failed: "
                    + "\(ConnectFailure.reason(cause))\""
            }
        return "rpc error: code = \(GRPCProber.name(of: error.code)) desc = \(text)"
    }

    private static func name(of code: GRPCCode) -> String {
        switch code {
        case .cancelled: "Canceled"
        case .unknown: "Unknown"
        case .invalidArgument: "InvalidArgument"
        case .deadlineExceeded: "DeadlineExceeded"
        case .notFound: "NotFound"
        case .alreadyExists: "AlreadyExists"
        case .permissionDenied: "PermissionDenied"
        case .resourceExhausted: "ResourceExhausted"
        case .failedPrecondition: "FailedPrecondition"
        case .aborted: "Aborted"
        case .outOfRange: "OutOfRange"
        case .unimplemented: "Unimplemented"
        case .internalError: "Internal"
        case .unavailable: "Unavailable"
        case .dataLoss: "DataLoss"
        case .unauthenticated: "Unauthenticated"
        }
    }
}
