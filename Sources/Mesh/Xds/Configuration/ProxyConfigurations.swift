import AccessPolicy
import Calls
import ClusterAPI
import EnvoyMetrics
import GRPC
import LocalAgent
import Logging
import MeshAddresses
import MeshCA
import MeshPolicy
import NIOCore
import NIOPosix
import Units

/// The shell of `ProxyCore`. It has the streams, the tasks and the clock. It passes each event to the core, and carries out the
/// directives.
actor ProxyConfigurations {
    /// The arguments of `Xds.init` that do I/O.
    struct Surroundings {
        let cluster: any NodeAPI
        let agent: any LocalAgentAPI
        let credentials: any MeshCredentials
        let store: any ProxyStore
        let authorizer: ProxyAuthorizer
        let writable: WritableServices
        let loadKeys: TokenKeyLoader
        let tally: CallTally
        let isSettled: @Sendable () async -> Bool
        let logger: Logger
    }

    let world: Surroundings
    nonisolated let ledger: IntentionLedger = .init()
    var arrivals: Arrivals = .init()
    var core: ProxyCore
    /// Executes prepared queries. Nil after `stop`, because the API refers to this actor.
    var api: LocalAPI?
    private(set) var streams: [UInt64: AdsStream] = [:]
    /// The resources that the last stream of a proxy has left in doubt.
    private var doubts: [String: AdsSession.Doubts] = [:]
    var followers: [ProxySource: Task<Void, Never>] = [:]
    var tasks: [Task<Void, Never>] = []
    var saving: Task<Void, Never>?
    var hasFailedToSave: Bool = false
    var isUnsaved: Bool = false {
        didSet { if self.isUnsaved { self.unsaved.continuation.yield() } }
    }
    /// This stream has an element when something was changed.
    let unsaved = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    init(_ core: ProxyCore, _ world: Surroundings) { (self.core, self.world) = (core, world) }

    func obey(_ directives: [ProxyDirective]) {
        if let listeners = self.core.takeCheckListeners() { self.world.agent.exposedChecks?.replace(with: listeners) }
        for directive in directives {
            switch directive {
            case .follow(let source, let pause):
                self.followers[source] = Task { await self.follow(source, after: pause) }
            case .unfollow(let source): self.followers.removeValue(forKey: source)?.cancel()
            case .send(let resources, let streams): for id in streams { self.streams[id]?.mailbox.put(resources) }
            case .end(let streams, let error): for id in streams { self.streams[id]?.mailbox.end(error) }
            case .checkGrants(let id): Task { await self.checkGrants(of: id) }
            case .fetch(let reference, let gateway): Task { await self.fetch(reference, of: gateway) }
            case .pauseFetching(let reference, let gateway, let pause):
                Task {
                    try? await Task.sleep(for: pause)
                    self.obey(self.core.resumeFetching(reference, gateway: gateway))
                }
            case .nameLeaf(let service, let names): Task { await self.world.credentials.want(names, inLeafOf: service) }
            case .save: self.isUnsaved = true
            case .log(let level, let text, let details):
                self.world.logger.log(level: level, "\(text)", metadata: details.mapValues { .string($0) })
            }
        }
    }

    func setExtraAddresses(_ addresses: AddressTable?) {
        self.obey(self.core.update(extraAddresses: addresses))
    }

    // MARK: - Streams

    /// Sends every configuration to the stream from now on, beginning with the current one.
    func open(_ stream: AdsStream, for id: String) async throws(XdsError) {
        // The proxy may have been registered just now.
        if !self.core.isStopping, !self.core.isRegistered(id) {
            let state: LocalState = await self.world.agent.state()
            self.obey(self.core.update(state))
        }
        let registration: ProxyRegistration = try self.core.registration(of: id)
        let caller: Caller = try await self.world.authorizer(stream.token, registration.service, stream.call.client)
        let grant: Grant? = await self.run(self.core.grantCheck(for: registration), stream, of: registration)
        let source: String? = await Self.sourceAddress(toward: registration.address)
        if self.core.isRegistered(id) { self.core.checks.sources[id] = source }
        self.obey(self.core.link(self.world.cluster.otherDatacenters))
        let directives: [ProxyDirective] = try self.core.open(stream.id, at: id, as: registration, caller, grant)
        self.begin(stream, for: id, restriction: nil, directives + self.core.admit(stream.token, at: id))
        // The gateway's entry may have changed meanwhile.
        if grant != nil { await self.checkGrants(of: id) }
    }

    /// Sends what checks inbound calls to a stream that `open` has refused, if its token has an `Admission`.
    /// - Returns: why it gets no more than that. Nil if it gets nothing.
    func openInbound(_ stream: AdsStream, for id: String, after refusal: XdsError) -> XdsError? {
        var reason: XdsError = refusal
        switch refusal {
        case .denied, .deregistered: break
        case .unknownProxy: reason = .deregistered(id)
        case .changed, .notAProxy, .badRequest, .overloaded, .badCertificate, .shuttingDown: return nil
        }
        guard let directives = self.core.openInbound(stream.id, at: id, token: stream.token) else { return nil }
        self.begin(stream, for: id, restriction: reason, directives)
        return reason
    }

    private func begin(_ stream: AdsStream, for id: String, restriction: XdsError?, _ directives: [ProxyDirective]) {
        stream.resume(self.core.chains[id] ?? [:], self.doubts.removeValue(forKey: id) ?? [:], restriction: restriction)
        self.streams[stream.id] = stream
        self.obey(directives)
    }

    /// Connecting a UDP socket sends nothing, and lets the kernel choose the route.
    private static func sourceAddress(toward host: String) async -> String? {
        guard let address = try? SocketAddress(ipAddress: host, port: 9),
            let channel = try? await DatagramBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .connect(to: address).get()
        else { return nil }
        defer { channel.close(promise: nil) }
        return channel.localAddress?.ipAddress
    }

    func close(_ stream: AdsStream, for id: String) {
        if case let doubts = stream.doubts, !doubts.isEmpty {
            self.doubts = self.doubts.filter { self.core.isKnown($0.key) }
            self.doubts[id] = doubts
        }
        _ = self.confirmIntentions(of: id)
        self.ledger.noteChange()
        self.streams[stream.id] = nil
        self.obey(self.core.close(stream.id, at: id))
    }

    func remember(_ chains: HeldChains, of id: String) { self.obey(self.core.remember(chains, of: id)) }

    func status() -> [String: [ProxyStream.Problem]] { self.core.status }

    /// Returns false if the token may not act for the proxy.
    func report(_ message: MetricsMessage, of id: String, token: String, isFirst: Bool) async -> Bool {
        guard let service = self.core.proxies[id]?.registration.service,
            (try? await self.world.authorizer(token, service, "")) != nil
        else { return false }
        if message.hasFailedListener {
            for stream in self.core.proxies[id]?.streams ?? [] { self.streams[stream]?.doubtListeners() }
        }
        let calls: CountedCalls = .init(message, isFirst: isFirst, by: self.core.counter(id) ?? .init(service: service))
        self.world.tally.add(
            calls.calls, pooled: calls.pooled, by: id, namesCallers: calls.namesCallers, isStreamed: true)
        self.obey(self.core.reported(message, by: id, at: SystemClock.now()))
        return true
    }

    // MARK: - Rights

    func authorizeAgain() async {
        for id in self.core.terminatingGateways { await self.checkGrants(of: id) }
        for (id, service, streams) in self.core.proxies.map({ ($0, $1.registration.service, $1.streams) }) {
            for stream in streams {
                guard let token: String = self.streams[stream]?.token else { continue }
                let result: Result<Caller, XdsError> = await self.authorize(token, for: service)
                self.obey(self.core.authorized(stream, at: id, result))
            }
        }
        for (id, proxy) in self.core.proxies where self.core.isRegistered(id) {
            for stream in proxy.inboundStreams.compactMap({ self.streams[$0] }) {
                if case .success = await self.authorize(stream.token, for: proxy.registration.service) {
                    stream.mailbox.end(.changed(id))
                }
            }
        }
        let tokens: [String: [String]] = self.core.proxies.mapValues { proxy in
            (proxy.streams + proxy.inboundStreams).compactMap { self.streams[$0]?.token }
        }
        self.pass { $0.ageAdmissions(except: tokens) }
    }

    private func authorize(_ token: String, for service: String) async -> Result<Caller, XdsError> {
        do { return .success(try await self.world.authorizer(token, service, "")) } catch { return .failure(error) }
    }

    private func checkGrants(of id: String) async {
        guard let registration = self.core.proxies[id]?.registration else { return }
        let (round, checks) = self.core.grantChecks(of: id)
        var grants: [UInt64: Grant] = [:]
        for (stream, check) in checks {
            if let open = self.streams[stream] { grants[stream] = await self.run(check, open, of: registration) }
        }
        self.obey(self.core.granted(grants, round: round, at: id))
    }

    private func run(_ check: GrantCheck?, _ stream: AdsStream, of registration: ProxyRegistration) async -> Grant? {
        guard var check else { return nil }
        while let question = check.question { check.answer(await self.ask(question, stream, of: registration)) }
        return check.grant
    }

    private func ask(_ question: GrantCheck.Question, _ stream: AdsStream, of registration: ProxyRegistration) async
        -> Result<Set<String>, XdsError>
    {
        switch question {
        case .stream(let service): return await self.authorize(stream.token, for: service).map { _ in [service] }
        case .registration(let service):
            guard let token = await self.token(of: registration) else { return .success([]) }
            return await self.authorize(token, for: service).map { _ in [service] }
        case .writable(let services):
            guard let token = await self.token(of: registration) else { return .success([]) }
            do { return .success(try await self.world.writable(token, services)) } catch { return .failure(error) }
        }
    }

    /// The token that came with the registration. The agent's own tokens give a gateway no keys.
    private func token(of registration: ProxyRegistration) async -> String? {
        await self.world.agent.registrations().first {
            $0.id == registration.id && $0.services.first == registration.service && $0.hasOwnToken
        }?.token
    }
}
