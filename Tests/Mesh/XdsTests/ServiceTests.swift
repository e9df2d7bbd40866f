import AccessPolicy
import Certificates
import EnvoyProtocol
import FoundationEssentials
import GRPC
import LocalAgent
import Logging
import NIOPosix
import Protocol
import Registry
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Units
import Xds

/// Tests over a socket, with a server's own state.
@Suite(.timeLimit(.minutes(1)), .inBothRoles) struct ServiceTests {
    private let cluster = MemoryCluster()
    private let agent = MemoryAgent()

    private func sidecar(_ id: String, of service: String, _ upstreams: String = "[]") -> LogService {
        var row = LogService()
        row.id = id
        row.name = "\(service)-sidecar-proxy"
        row.kind = "connect-proxy"
        row.port = 21_000
        row.address = "127.0.0.1"
        row.proxyJson = .init(Array(#"{"DestinationServiceName":"\#(service)","Upstreams":\#(upstreams)}"#.utf8))
        return row
    }

    private func register(_ service: LogService, port: UInt32, node: String = "n1") throws {
        var command = LogCommand()
        command.register.node.name = node
        command.register.node.address = "10.0.0.1"
        command.register.service = service
        command.register.service.port = port
        command.register.service.weightPassing = 1
        try self.cluster.carryOut(command)
    }

    private func xds(_ store: MemoryStore, isSettled: Bool) throws -> Xds {
        Xds(
            cluster: self.cluster, agent: self.agent, credentials: try MemoryCredentials(), store: store,
            authorizer: { token, service, _ throws(XdsError) in
                if token == "stolen" { throw .denied("\(token) is not for \(service)") }
                return .everybody
            }, isSettled: { isSettled },
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    }

    /// Communicates with a server until `body` returns.
    private func converse<Result: Sendable>(
        as proxy: String, token: String = "", store: MemoryStore = MemoryStore(), isSettled: Bool = true,
        with given: Xds? = nil,
        _ body:
            @escaping @Sendable (
                (EnvoyDeltaDiscoveryRequest) async throws -> Void, () async throws -> EnvoyDeltaDiscoveryResponse
            ) async throws -> Result
    ) async throws -> Result {
        let xds = try given ?? self.xds(store, isSettled: isSettled)
        await xds.start()
        let port = try await xds.listen(XdsListener(address: "127.0.0.1", port: 0))
        var first = EnvoyDeltaDiscoveryRequest()
        first.node.id = proxy
        first.typeURL = ResourceType.cluster.url
        let client = GRPCClient(host: "127.0.0.1", port: port, group: MultiThreadedEventLoopGroup.singleton)
        do {
            let result = try await client.call(
                "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources",
                metadata: token.isEmpty ? [] : [("x-consul-token", token)]
            ) { [first] call in
                try await call.send(first.serializedBytes())
                let result = try await body({ try await call.send($0.serializedBytes()) }) {
                    guard let message = try await call.next() else {
                        throw GRPCError.status(.aborted, "no more answers")
                    }
                    return try EnvoyDeltaDiscoveryResponse(serializedBytes: message)
                }
                // The proxy keeps its stream until the agent stops.
                await xds.letGo()
                return result
            }
            await xds.stop()
            return result
        } catch {
            await xds.stop()
            throw error
        }
    }

    @Test func anEntryThatCannotBeReadIsReportedUntilItIsDeleted() async throws {
        self.agent.set([self.sidecar("web-1", of: "web")])
        var command = LogCommand()
        command.documentPut.kind = "service-defaults"
        command.documentPut.name = "api"
        command.documentPut.body = .init(Array(#"{"Name":"#.utf8))
        try self.cluster.carryOut(command)
        let (xds, cluster) = (try self.xds(MemoryStore(), isSettled: true), self.cluster)
        try await self.converse(as: "web-1", with: xds) { _, next in
            _ = try await next()
            let found = await xds.status().flatMap(\.problems).map(\.text)
            #expect(found.count == 1 && found.allSatisfy { $0.hasSuffix("delete the service-defaults entry api") })
            var command = LogCommand()
            command.documentDelete.kind = "service-defaults"
            command.documentDelete.name = "api"
            try cluster.carryOut(command)
            while await !xds.status().flatMap(\.problems).isEmpty { try await Task.sleep(for: .milliseconds(10)) }
        }
    }

    @Test func aProxyIsToldWhereItsUpstreamHasMovedTo() async throws {
        let upstreams = #"[{"DestinationName":"api","LocalBindPort":9191}]"#
        self.agent.set([self.sidecar("web-1", of: "web", upstreams)])
        try self.register(self.sidecar("api-1", of: "api"), port: 21_001)
        let test = self
        let ports = try await self.converse(as: "web-1") { ask, next in
            let clusters = try await next()
            #expect(clusters.resources.map(\.name) == [apiCluster, "local_app"])
            var subscription = EnvoyDeltaDiscoveryRequest()
            subscription.typeURL = ResourceType.endpoint.url
            subscription.resourceNamesSubscribe = [apiCluster]
            try await ask(subscription)
            var ports: [UInt32] = []
            while ports.count < 2 {
                let answer = try await next()
                var accepted = EnvoyDeltaDiscoveryRequest()
                accepted.typeURL = answer.typeURL
                accepted.responseNonce = answer.nonce
                try await ask(accepted)
                for resource in answer.resources where answer.typeURL == ResourceType.endpoint.url {
                    let assignment = try EnvoyClusterLoadAssignment(serializedBytes: resource.resource.value)
                    let found = assignment.endpoints.flatMap(\.lbEndpoints).map(
                        \.endpoint.address.socketAddress.portValue)
                    if found == [21_001], ports.isEmpty {
                        ports += found
                        try test.register(test.sidecar("api-1", of: "api"), port: 21_002)
                    } else if found == [21_002] {
                        ports += found
                    }
                }
            }
            return ports
        }
        #expect(ports == [21_001, 21_002])
    }

    /// The instances of the subset come first, and those of the replacement after them.
    @Test func aProxyIsToldWhoStandsInForAService() async throws {
        try self.cluster.carryOut(
            LogCommand(
                writing: """
                    {"Kind":"service-resolver","Name":"api","DefaultSubset":"v1","Failover":{"v1":{"Service":"spare"}},
                     "Subsets":{"v1":{"Filter":"Service.Meta.version == v1"}}}
                    """))
        let upstreams = #"[{"DestinationName":"api","LocalBindPort":9191}]"#
        self.agent.set([self.sidecar("web-1", of: "web", upstreams)])
        func register(_ id: String, of service: String, version: String, port: UInt32) throws {
            var row = self.sidecar(id, of: service)
            row.meta = ["version": version]
            try self.register(row, port: port)
        }
        try register("api-1", of: "api", version: "v1", port: 21_001)
        try register("api-2", of: "api", version: "v2", port: 21_002)
        try register("spare-1", of: "spare", version: "v1", port: 21_003)
        let moved = self.sidecar("api-1", of: "api")
        let test = self
        let lists = try await self.converse(as: "web-1") { ask, next in
            let cluster = "v1.\(apiCluster)"
            #expect(try await next().resources.map(\.name) == ["local_app", cluster])
            var subscription = EnvoyDeltaDiscoveryRequest()
            subscription.typeURL = ResourceType.endpoint.url
            subscription.resourceNamesSubscribe = [cluster]
            try await ask(subscription)
            var lists: [[[UInt32]]] = []
            while lists.count < 2 {
                let answer = try await next()
                var accepted = EnvoyDeltaDiscoveryRequest()
                accepted.typeURL = answer.typeURL
                accepted.responseNonce = answer.nonce
                try await ask(accepted)
                for resource in answer.resources where answer.typeURL == ResourceType.endpoint.url {
                    let assignment = try EnvoyClusterLoadAssignment(serializedBytes: resource.resource.value)
                    lists.append(
                        assignment.endpoints.map { $0.lbEndpoints.map(\.endpoint.address.socketAddress.portValue) })
                    // Without its metadata, the instance belongs to no subset.
                    if lists.count == 1 { try test.register(moved, port: 21_001) }
                }
            }
            return lists
        }
        #expect(lists == [[[21_001], [21_003]], [[], [21_003]]])
    }

    /// An agent that stops leaves the catalog. It returns to it some time after the next start.
    @Test func anAgentThatComesBackDoesNotTellItsProxiesThatItsServicesAreGone() async throws {
        let store = MemoryStore()
        let upstreams = #"[{"DestinationName":"api","LocalBindPort":9191}]"#
        self.agent.set([self.sidecar("web-1", of: "web", upstreams), self.sidecar("api-1", of: "api")])
        try self.register(self.sidecar("api-1", of: "api"), port: 21_001, node: "s1")
        let endpoints = {
            @Sendable
            (
                ask: (EnvoyDeltaDiscoveryRequest) async throws -> Void,
                next: () async throws -> EnvoyDeltaDiscoveryResponse
            ) in
            _ = try await next()
            var subscription = EnvoyDeltaDiscoveryRequest()
            subscription.typeURL = ResourceType.endpoint.url
            subscription.resourceNamesSubscribe = [apiCluster]
            try await ask(subscription)
            let assignment = try EnvoyClusterLoadAssignment(
                serializedBytes: #require(try await next().resources.first).resource.value)
            return assignment.endpoints.flatMap(\.lbEndpoints).map(\.endpoint.address.socketAddress.portValue)
        }
        // It is stopped at once, so what its proxies have must be saved then.
        #expect(try await self.converse(as: "web-1", store: store, isSettled: false, endpoints) == [21_001])
        var command = LogCommand()
        command.deregister.node = "s1"
        try self.cluster.carryOut(command)
        // It is started and stopped again before its proxies have connected.
        let short = try self.xds(store, isSettled: false)
        await short.start()
        try await Task.sleep(for: .milliseconds(700))
        await short.stop()
        #expect(try await self.converse(as: "web-1", store: store, isSettled: false, endpoints) == [21_001])
        // Instances of other nodes are removed as soon as the catalog says so, and the node's own as soon as they are
        // no longer registered.
        self.agent.set([self.sidecar("web-1", of: "web", upstreams)])
        #expect(try await self.converse(as: "web-1", store: store, isSettled: false, endpoints) == [])
    }

    @Test(.timeLimit(.minutes(1))) func aSaveThatTheStopInterruptsIsRepeated() async throws {
        self.agent.set([self.sidecar("web-1", of: "web")])
        let store = MemoryStore()
        store.hangs.withLock { $0 = true }
        try await self.converse(as: "web-1", store: store) { _, next in
            _ = try await next()
            while store.hangs.withLock({ $0 }) { try await Task.sleep(for: .milliseconds(20)) }
        }
        #expect(try await store.load() != nil)
    }

    @Test func whoeverIsNotRegisteredHereIsTurnedAway() async throws {
        let error = await #expect(throws: GRPCError.self) {
            try await self.converse(as: "stranger") { _, next in _ = try await next() }
        }
        #expect(error?.code == .notFound)
        #expect(error?.message.contains("stranger") == true)
    }

    @Test func whoseTokenMayNotStandForTheServiceIsTurnedAway() async throws {
        self.agent.set([self.sidecar("web-1", of: "web")])
        let error = await #expect(throws: GRPCError.self) {
            try await self.converse(as: "web-1", token: "stolen") { _, next in _ = try await next() }
        }
        #expect(error?.code == .permissionDenied)
        #expect(error?.message == "stolen is not for web")
        let names = try await self.converse(as: "web-1", token: "own") { _, next in
            try await next().resources.map(\.name)
        }
        #expect(names == ["local_app"])
    }

    /// Its token was checked only for the old service.
    @Test func aStreamEndsWhenItsIDBelongsToAnotherService() async throws {
        self.agent.set([self.sidecar("proxy", of: "web")])
        let test = self
        let error = await #expect(throws: GRPCError.self) {
            try await self.converse(as: "proxy") { _, next in
                _ = try await next()
                test.agent.set([test.sidecar("proxy", of: "billing")])
                _ = try await next()
            }
        }
        #expect(error?.message == #""proxy" has another registration or other permissions now: connect again"#)
    }

    @Test func aRefusalIsNewOnceAndShownWhileTheProxyTries() {
        var refused = RefusedProxies()
        let attempts: [(error: XdsError, second: UInt64)] = [
            (.denied("no"), 0), (.denied("no"), 30), (.denied("no"), 70), (.notAProxy("broken"), 80),
        ]
        let news = attempts.map { refused.note($0.error, of: "web", envoyVersion: "", at: $0.second * 1_000_000_000) }
        #expect(news == [true, false, false, true])
        _ = refused.note(.deregistered("gone"), of: "gone", envoyVersion: "", at: 80_000_000_000)
        #expect(
            refused.status(at: 90_000_000_000).flatMap(\.problems).map(\.text) == [
                "the agent refuses this proxy: broken"
            ])
        #expect(refused.status(at: 200_000_000_000).isEmpty)
    }

    // MARK: - Certificates

    /// After one bad secret, Envoy refuses the following good ones, too.
    @Test func whatEnvoyWouldRefuseIsNotSent() throws {
        let credentials = try MemoryCredentials()
        let other = try MemoryCredentials()
        let secret = try EncodedResource.leaf(credentials.leaf("web"))
        #expect(secret.name == "connect-leaf")
        #expect(throws: XdsError.self) { try EncodedResource.leaf(credentials.leaf("web", key: other.key)) }
        #expect(throws: XdsError.self) { try EncodedResource.leaf(credentials.leaf("web", key: "none")) }
        #expect(try EncodedResource.roots(credentials.roots(credentials.certificate)).name == "connect-root")
        #expect(throws: XdsError.self) { try EncodedResource.roots(credentials.roots("")) }
    }
}
