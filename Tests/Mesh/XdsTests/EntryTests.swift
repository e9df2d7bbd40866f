import EnvoyProtocol
import FoundationEssentials
import GRPC
import LocalAgent
import Logging
import NIOPosix
import Protocol
import SwiftProtobuf
import Testing
import Xds

/// Tests that config entries reach proxies at once, both at a server and at a client agent. If a change woke nobody,
/// these tests would run into their time limit.
@Suite(.timeLimit(.minutes(1))) struct EntryTests {
    /// A config entry, and the text that it adds to a resource of the sidecar of `web`.
    struct Case: Sendable, CustomTestStringConvertible {
        var entry: String
        var type: ResourceType
        var expected: String
        var testDescription: String { self.entry }
    }

    private static let cases = [
        Case(
            entry: #"{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"first","Action":"allow"}]}"#,
            type: .route, expected: "first"),
        Case(
            entry: #"{"Kind":"service-intentions","Name":"*","Sources":[{"Name":"second","Action":"allow"}]}"#,
            type: .route, expected: "second"),
        Case(
            entry: #"{"Kind":"service-defaults","Name":"web","Protocol":"http","Expose":"#
                + #"{"Paths":[{"Path":"/third","LocalPathPort":1,"ListenerPort":2}]}}"#,
            type: .listener, expected: "exposed_path_third2"),
        Case(
            entry: #"{"Kind":"service-defaults","Name":"api","Protocol":"tcp"}"#, type: .listener,
            expected: "envoy.filters.network.tcp_proxy"),
        Case(
            entry: #"{"Kind":"proxy-defaults","Config":{"protocol":"http"},"AccessLogs":"#
                + #"{"Enabled":true,"TextFormat":"fourth"}}"#, type: .listener, expected: "fourth"),
        Case(
            entry: #"{"Kind":"mesh","TLS":{"Incoming":{"TLSMinVersion":"TLSv1_2","#
                + #""CipherSuites":["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]}}}"#,
            type: .listener, expected: "ECDHE-ECDSA-AES128-GCM-SHA256"),
    ]

    @Test(arguments: [true, false], cases) func anEntryIsFollowed(isServer: Bool, one: Case) async throws {
        let cluster = MemoryCluster(isServer: isServer)
        try cluster.carryOut(LogCommand(writing: #"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#))
        let web = Self.proxy(
            "connect-proxy", "web-sidecar-proxy",
            #"{"DestinationServiceName":"web","Upstreams":[{"DestinationName":"api","LocalBindPort":1}]}"#)
        let put = try LogCommand(writing: one.entry)
        var delete = LogCommand()
        delete.documentDelete.kind = put.documentPut.kind
        delete.documentDelete.name = put.documentPut.name
        try await self.follow(
            web, at: cluster, one.type,
            [(nil, one.expected, false), (put, one.expected, true), (delete, one.expected, false)])
    }

    /// This must work with any names of the sidecars.
    @Test(arguments: [true, false]) func aGatewayHearsOfServicesThatComeAndGo(isServer: Bool) async throws {
        let cluster = MemoryCluster(isServer: isServer)
        for entry in [
            #"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#,
            #"{"Kind":"ingress-gateway","Name":"edge","Listeners":[{"Port":8080,"Protocol":"http","Services":[{"Name":"*"}]}]}"#,
        ] {
            try cluster.carryOut(LogCommand(writing: entry))
        }
        var register = LogCommand()
        register.register.node.name = "n2"
        register.register.node.address = "10.0.0.2"
        register.register.service = Self.proxy("connect-proxy", "other", #"{"DestinationServiceName":"Shop"}"#)
        var deregister = LogCommand()
        deregister.deregister.node = "n2"
        deregister.deregister.serviceID = register.register.service.id
        try await self.follow(
            Self.proxy("ingress-gateway", "edge", ""), at: cluster, .cluster,
            [(register, "shop.default", true), (deregister, "shop.default", false)])
    }

    private static func proxy(_ kind: String, _ name: String, _ proxy: String) -> LogService {
        var row = LogService()
        row.id = "\(name)-1"
        row.name = name
        row.kind = kind
        row.port = 21_000
        row.proxyJson = .init(Array(proxy.utf8))
        return row
    }

    /// Applies one change after the other. After each, waits until the proxy's resources of a type contain a text, or
    /// no longer contain it.
    private func follow(
        _ proxy: LogService, at cluster: MemoryCluster, _ type: ResourceType,
        _ steps: [(change: LogCommand?, text: String, isThere: Bool)]
    ) async throws {
        let agent = MemoryAgent()
        agent.set([proxy])
        let xds = Xds(
            cluster: cluster, agent: agent, credentials: try MemoryCredentials(), store: MemoryStore(),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        await xds.start()
        let port = try await xds.listen(XdsListener(address: "127.0.0.1", port: 0))
        let client = GRPCClient(host: "127.0.0.1", port: port, group: MultiThreadedEventLoopGroup.singleton)
        do {
            try await client.call("/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources") {
                call in
                var resources = Subscribed(type: type)
                // Resources are sent only after the client has accepted the clusters that they use.
                try await call.send(resources.clusters(of: proxy.id).serializedBytes())
                if type != .cluster { try await call.send(resources.subscription.serializedBytes()) }
                for step in steps {
                    if let change = step.change { try cluster.carryOut(change) }
                    while resources.say(step.text) != step.isThere {
                        let message = try #require(try await call.next())
                        try await call.send(
                            resources.take(EnvoyDeltaDiscoveryResponse(serializedBytes: message)).serializedBytes())
                    }
                }
            }
        } catch {
            await xds.stop()
            throw error
        }
        await xds.stop()
    }
}

/// The resources of one type that a stream has sent.
private struct Subscribed {
    let type: ResourceType
    private var held: [String: [UInt8]]?

    init(type: ResourceType) { self.type = type }

    func clusters(of proxy: String) -> EnvoyDeltaDiscoveryRequest {
        var request = EnvoyDeltaDiscoveryRequest()
        request.node.id = proxy
        request.typeURL = ResourceType.cluster.url
        return request
    }

    var subscription: EnvoyDeltaDiscoveryRequest {
        var request = EnvoyDeltaDiscoveryRequest()
        request.typeURL = self.type.url
        if self.type == .route {
            request.resourceNamesSubscribe = ["public_listener", "api"]
        }
        return request
    }

    /// Returns the client's answer.
    mutating func take(_ response: EnvoyDeltaDiscoveryResponse) throws -> EnvoyDeltaDiscoveryRequest {
        for resource in response.resources where response.typeURL == self.type.url {
            self.held = self.held ?? [:]
            self.held?[resource.name] = [UInt8](resource.resource.value)
            guard self.type == .listener else { continue }
            // Earlier filter chains stay, but get no new connections.
            var listener = try EnvoyListener(serializedBytes: resource.resource.value)
            let current = listener.filterChainMatcher.onNoMatch.action.name
            listener.filterChains.removeAll { $0.name != current }
            self.held?[resource.name] = try listener.serializedBytes()
        }
        for name in response.removedResources { self.held?[name] = nil }
        var accepted = EnvoyDeltaDiscoveryRequest()
        accepted.typeURL = response.typeURL
        accepted.responseNonce = response.nonce
        return accepted
    }

    /// Nil until there is a resource.
    func say(_ text: String) -> Bool? { self.held.map { $0.values.contains { $0.contains(Array(text.utf8)) } } }
}
