import APIModel
import HealthChecks
import Protocol
import Synchronization
import Units

/// The request of an HTTP or gRPC check without TLS to its service.
public struct CheckTarget: Sendable, Equatable {
    public let checkID: String
    let serviceID: String
    /// In lower case.
    public let host: String
    public let port: Int
    public let path: String
    public let isGRPC: Bool

    init?(_ check: CheckDefinition) {
        var probe: (any ExposableProbe)?
        if !check.http.isEmpty { probe = HTTPProbe(url: check.http) }
        if !check.grpc.isEmpty, !check.grpcUseTLS { probe = GRPCProbe(check.grpc) }
        guard !check.serviceID.isEmpty, let target = probe?.plainTarget else { return nil }
        self.checkID = check.effectiveID
        self.serviceID = check.serviceID
        self.host = target.address.host.asciiLowercased
        self.port = target.address.port
        self.path = target.path
        self.isGRPC = !check.grpc.isEmpty
    }
}

extension CheckTarget: GroupedRow {
    var group: String { self.serviceID }
}

/// Where sidecars listen for the checks of their services (`Expose.Checks`). xDS writes it, and each probe reads it.
public final class ExposedChecks: Sendable {
    public struct Listener: Sendable, Equatable {
        public var host: String
        public var port: Int

        public init(host: String, port: Int) { (self.host, self.port) = (host, port) }
    }

    public static let usualPorts: Range<Int> = 21_500..<21_756

    /// The ports that sidecars may use.
    public let ports: Range<Int>
    private let listeners: Mutex<[String: Listener]> = Mutex([:])

    init(ports: Range<Int>) { self.ports = ports }

    public subscript(checkID: String) -> Listener? { self.listeners.withLock { $0[checkID] } }

    /// - Parameter listeners: by the ids of their checks.
    public func replace(with listeners: [String: Listener]) { self.listeners.withLock { $0 = listeners } }

    func reroute(_ plan: CheckPlan) -> CheckPlan {
        let id: String = plan.id
        return plan.through { self[id].map { HostPort(host: $0.host, port: $0.port) } }
    }
}

extension LocalAgentAPI {
    public var exposedChecks: ExposedChecks? { nil }

    /// The ids of the checks that open plain connections to the instances of a service, in order.
    public func directChecks(ofService name: String) async -> [String] {
        let types: Set<String> = ["http", "grpc", "tcp", "h2ping"]
        let checks: [LogCheck] = await self.state().checks
        return checks.filter {
            types.contains($0.type) && $0.serviceName.asciiLowercased == name && self.exposedChecks?[$0.id] == nil
        }.map(\.id)
    }
}
