import EnvoyProtocol
import GRPC
import NIOPosix
import SwiftProtobuf
import Synchronization

/// Simulates a proxy without traffic. It requests the same resources as Envoy in the same order, accepts all of them,
/// and records when its endpoints have a new port, or its routes a new path.
struct AdsClient: Sendable {
    let proxyID: String
    let address: Address
    let board: AdsBoard

    private static let method = "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources"
    private static let prefix = "type.googleapis.com/"
    private static let clusters = prefix + EnvoyCluster.protoMessageName
    private static let endpoints = prefix + EnvoyClusterLoadAssignment.protoMessageName
    private static let listeners = prefix + EnvoyListener.protoMessageName
    private static let routes = prefix + EnvoyRouteConfiguration.protoMessageName
    private static let secrets = prefix + EnvoySecret.protoMessageName

    /// Runs until its task is cancelled or the server ends the stream.
    func run() async throws {
        let client = GRPCClient(
            host: self.address.host, port: self.address.port, group: MultiThreadedEventLoopGroup.singleton)
        try await client.call(Self.method) { call in
            try await call.send(self.first.serializedBytes())
            while let bytes = try await call.next() {
                self.board.count(bytes: bytes.count)
                let message = try EnvoyDeltaDiscoveryResponse(serializedBytes: bytes)
                let port = try self.port(in: message) ?? self.path(in: message)
                for answer in self.answers(message) { try await call.send(answer.serializedBytes()) }
                if let port { self.board.accepted(port, by: self.proxyID) }
            }
        }
    }

    private var first: EnvoyDeltaDiscoveryRequest {
        var request = EnvoyDeltaDiscoveryRequest()
        request.node.id = self.proxyID
        request.node.cluster = "load"
        request.typeURL = Self.clusters
        return request
    }

    private func answers(_ response: EnvoyDeltaDiscoveryResponse) -> [EnvoyDeltaDiscoveryRequest] {
        func ask(_ type: String, _ names: [String] = []) -> EnvoyDeltaDiscoveryRequest {
            var request = EnvoyDeltaDiscoveryRequest()
            request.typeURL = type
            request.resourceNamesSubscribe = names
            return request
        }
        var accepted = ask(response.typeURL)
        accepted.responseNonce = response.nonce
        let names = response.resources.map(\.name)
        switch response.typeURL {
        case Self.clusters:
            let services = names.filter { $0 != "local_app" && !$0.hasPrefix("exposed_cluster_") }
            return [ask(Self.endpoints, services), accepted, ask(Self.secrets, ["connect-leaf", "connect-root"])]
                + (self.board.isFirst(.listeners, self.proxyID) ? [ask(Self.listeners)] : [])
        case Self.listeners:
            let routes = (try? response.resources.compactMap(Self.route)) ?? []
            return (routes.isEmpty ? [] : [ask(Self.routes, routes)]) + [accepted]
        default: return [accepted]
        }
    }

    private static func route(_ resource: EnvoyResource) throws -> String? {
        let listener = try EnvoyListener(serializedBytes: resource.resource.value)
        for filter in listener.filterChains.flatMap(\.filters) where filter.name.hasSuffix("http_connection_manager") {
            return try EnvoyHttpConnectionManager(serializedBytes: filter.typedConfig.value).rds.routeConfigName
        }
        return nil
    }

    /// The resource of ads-api. The same response can have those of the other upstream.
    private func measured(in response: EnvoyDeltaDiscoveryResponse) -> EnvoyResource? {
        response.resources.first { $0.name.hasPrefix("ads-api") }
    }

    /// The number that a route writes into paths, such as 40001 for `/40001`. Nil for other resource types, and without such a route.
    private func path(in response: EnvoyDeltaDiscoveryResponse) throws -> Int? {
        guard response.typeURL == Self.routes, let resource = self.measured(in: response) else { return nil }
        let configuration: EnvoyRouteConfiguration = try .init(serializedBytes: resource.resource.value)
        return configuration.virtualHosts.flatMap(\.routes).compactMap { Int($0.route.prefixRewrite.dropFirst()) }.first
    }

    /// Returns the port of the last endpoint. Nil for other resource types, and when there is no endpoint.
    private func port(in response: EnvoyDeltaDiscoveryResponse) throws -> Int? {
        guard response.typeURL == Self.endpoints, let resource = self.measured(in: response) else { return nil }
        let assignment = try EnvoyClusterLoadAssignment(serializedBytes: resource.resource.value)
        let endpoint = assignment.endpoints.last?.lbEndpoints.last?.endpoint.address.socketAddress.portValue
        return endpoint.map(Int.init)
    }
}

/// Records what all clients have received.
final class AdsBoard: Sendable {
    enum Step: Hashable { case listeners }

    private struct State {
        var times: [String: ContinuousClock.Instant] = [:]
        var waited: Int?
        var steps: Set<String> = []
        var ready: Set<String> = []
        var bytes = 0
        var messages = 0
    }

    private let state = Mutex(State())

    func isFirst(_ step: Step, _ proxy: String) -> Bool {
        self.state.withLock { $0.steps.insert("\(step) \(proxy)").inserted }
    }

    func count(bytes: Int) {
        self.state.withLock { state in
            state.bytes += bytes
            state.messages += 1
        }
    }

    /// Called when the client has sent its acceptance.
    func accepted(_ port: Int, by proxy: String) {
        let now = ContinuousClock.now
        self.state.withLock { state in
            state.ready.insert(proxy)
            if state.waited == port, state.times[proxy] == nil { state.times[proxy] = now }
        }
    }

    /// From now on, records when `port` arrives.
    func expect(_ port: Int) {
        self.state.withLock { state in
            state.waited = port
            state.times = [:]
        }
    }

    var times: [ContinuousClock.Instant] { self.state.withLock { Array($0.times.values) } }
    var changed: Int { self.state.withLock { $0.times.count } }
    var ready: Int { self.state.withLock { $0.ready.count } }
    var traffic: (bytes: Int, messages: Int) { self.state.withLock { ($0.bytes, $0.messages) } }
}
