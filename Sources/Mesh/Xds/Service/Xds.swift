import AccessPolicy
import Calls
import ClusterAPI
import Files
import GRPC
import Glibc
import LocalAgent
import Logging
import MeshAddresses
import MeshCA
import MeshPolicy
import NIOCore
import NIOPosix
import Units

/// An address where proxies can connect to this agent.
public struct XdsListener: Sendable {
    /// An IP address, or `unix://` with a path.
    public var address: String
    public var port: Int
    /// Nil for plain text.
    public var secure: GRPCServer.AddTLS?

    public init(address: String, port: Int, secure: GRPCServer.AddTLS? = nil) {
        self.address = address
        self.port = port
        self.secure = secure
    }
}

/// Throws if the token may not act for the service, because whoever may do so gets the service's key. The error text is
/// for whoever started the proxy.
/// - Parameter client: the address of the proxy that has just sent the token; "" if it is only checked again.
/// - Returns: the token's rights. The proxy gets only the instances that they show.
public typealias ProxyAuthorizer =
    @Sendable (_ token: String, _ service: String, _ client: String) async throws(XdsError) -> Caller

/// Returns those of the services that a token may write, and records no refusals. Throws only if the rights are unknown.
public typealias WritableServices =
    @Sendable (_ token: String, _ services: [String]) async throws(XdsError) -> Set<String>

/// Loads the keys of an issuer of tokens, as a JSON Web Key Set.
public typealias TokenKeyLoader = @Sendable (TokenProvider.Keys) async throws -> String

/// Configures the Envoy proxies on this machine.
public final class Xds: Sendable {
    private let configurations: ProxyConfigurations
    private let service: AdsService
    private let server: GRPCServer

    /// - Parameters:
    ///   - domain: the domain of the mesh's DNS names.
    ///   - fallback: applies between services if no intention matches.
    ///   - streamsMax: the maximum number of proxies at one address. Further ones are refused.
    ///   - writable: for the tokens with which terminating gateways were registered.
    ///   - hasIPv6: true if the node advertises an IPv6 address beside its usual one.
    ///   - tally: counts the calls that the proxies report.
    ///   - loadKeys: for the issuers of tokens.
    ///   - isSettled: returns after a start whether the catalog has everything that is registered here.
    ///   - aboutToListen: gets the id of a proxy that has accepted a part of its configuration, and may now open its ports.
    public init(
        cluster: any NodeAPI, agent: any LocalAgentAPI, credentials: any MeshCredentials,
        store: any ProxyStore, domain: String = "consul", fallback: Intention.Action = .deny, streamsMax: Int = 16_384,
        hasIPv6: Bool = false,
        authorizer: @escaping ProxyAuthorizer = { _, _, _ throws(XdsError) in .everybody },
        writable: @escaping WritableServices = { _, _ throws(XdsError) in [] },
        loadKeys: @escaping TokenKeyLoader = { _ in throw XdsError.badRequest("there is no way to load keys") },
        tally: CallTally = CallTally(), isSettled: @escaping @Sendable () async -> Bool = { true },
        aboutToListen: @escaping @Sendable (String) async -> Void = { _ in }, logger: Logger
    ) {
        self.configurations = ProxyConfigurations(
            ProxyCore(
                identity: cluster.identity, domain: domain, fallback: fallback, hasIPv6: hasIPv6,
                seed: .random(in: 0...UInt64.max)),
            .init(
                cluster: cluster, agent: agent, credentials: credentials, store: store, authorizer: authorizer,
                writable: writable, loadKeys: loadKeys, tally: tally, isSettled: isSettled, logger: logger))
        self.service = AdsService(
            self.configurations, streamsMax: streamsMax, aboutToListen: aboutToListen, logger: logger)
        var settings = GRPCServer.Settings()
        // A proxy that reconnects may arrive before its old connection is known to be dead.
        settings.connectionsMax = 2 * streamsMax
        let metrics = MetricsService(configurations: self.configurations, tally: tally)
        self.server = GRPCServer(
            self.service.methods.merging(metrics.methods) { first, _ in first }, settings: settings, logger: logger)
    }

    /// Call this before `start`. The API can't be an argument of `init`, because its routes show the proxies.
    public func executeQueries(with api: @escaping LocalAPI) async { await self.configurations.use(api) }

    /// Replaces the addresses that a platform gives to services. They are not saved, so call this before `listen`.
    /// - Parameter addresses: nil makes sidecars keep what they have until the next call.
    public func setExtraAddresses(_ addresses: AddressTable?) async {
        await self.configurations.setExtraAddresses(addresses)
    }

    /// Starts to follow the state that proxies need. Call this before `listen`.
    public func start() async { await self.configurations.start() }

    /// Returns the port once it is bound. If binding fails, throws an error with a text for the operator.
    @discardableResult
    public func listen(_ listener: XdsListener, group: MultiThreadedEventLoopGroup = .singleton) async throws -> Int {
        do {
            let address = try await self.server.listen(
                on: Self.address(listener), secure: listener.secure, group: group)
            return address?.port ?? 0
        } catch let error as IOError {
            throw XdsError.badRequest(systemReason(error.errnoCode).lowercased())
        } catch {
            throw XdsError.badRequest("\(error)")
        }
    }

    /// Ends all streams. The proxies continue with what they have and learn of no further changes.
    public func letGo() async {
        await self.configurations.stop()
        self.service.stop()
    }

    public func stop() async {
        await self.letGo()
        // Don't wait longer for clients that keep their connection open.
        await self.server.stop(within: .seconds(2))
    }

    /// The ids of the proxies that get their whole configuration.
    public var connected: Set<String> {
        Set(self.service.streams.filter { $0.restriction == nil }.compactMap { $0.proxy?.id })
    }

    public var ledger: IntentionLedger { self.configurations.ledger }

    /// Finds out which intentions the proxies enforce. Nil if nothing can change before `ledger` says so.
    public func reviewIntentions() async -> [HeldIntentions]? {
        await self.configurations.reviewIntentions(refused: Set(self.service.refused.map(\.proxyID)))
    }

    /// The connected proxies, the refused ones that still try, and those with old intentions. In order of their ids.
    public func status() async -> [ProxyStream] {
        let problems = await self.configurations.status()
        var streams = self.service.streams.compactMap(\.status)
        for position in streams.indices where streams[position].isConnected {
            streams[position].problems += problems[streams[position].proxyID] ?? []
        }
        streams += self.service.refused
        for (id, obstacle) in await self.configurations.arrivals.overdue {
            let position: Int = streams.firstIndex { $0.proxyID == id } ?? streams.count
            if position == streams.count { streams.append(ProxyStream(absent: id)) }
            streams[position].problems.append(
                .init(service: "", text: "it may still enforce old intentions: \(obstacle.text)", code: .oldIntentions))
        }
        return streams.sorted { ($0.proxyID, $0.since) < ($1.proxyID, $1.since) }
    }

    private static func address(_ listener: XdsListener) throws -> SocketAddress {
        let socket = "unix://"
        if listener.address.hasPrefix(socket) {
            return try SocketAddress(unixDomainSocketPath: String(listener.address.dropFirst(socket.count)))
        }
        return try SocketAddress(ipAddress: listener.address, port: listener.port)
    }
}
