import ClusterAPI
import GRPC
import LocalAgent
import Logging
import NIOCore
import Synchronization
import Threads
import Units

/// Envoy's aggregated discovery service (`envoy.service.discovery.v3`). Each proxy gets all its resources over one
/// stream. `AdsSession` decides what to send, and `ProxyCore` what a proxy should have.
final class AdsService: Sendable {
    private let configurations: ProxyConfigurations
    private let logger: Logger
    /// One address gets half.
    private let slots: Quota
    private let aboutToListen: @Sendable (String) async -> Void
    private let state = Mutex(State())

    private struct State {
        var streams: [UInt64: AdsStream] = [:]
        var refused = RefusedProxies()
        var lastID: UInt64 = 0
        var isStopping = false
    }

    /// The time within which a client must identify itself.
    private static let firstTime = TimeAmount.seconds(15)
    /// The pause before refused clusters and secrets are sent again.
    private static let retryTime = TimeAmount.seconds(10)

    init(
        _ configurations: ProxyConfigurations, streamsMax: Int,
        aboutToListen: @escaping @Sendable (String) async -> Void, logger: Logger
    ) {
        self.aboutToListen = aboutToListen
        self.configurations = configurations
        self.slots = Quota(limit: 2 * streamsMax)
        self.logger = logger
    }

    var streams: [AdsStream] { self.state.withLock { Array($0.streams.values) } }

    var refused: [ProxyStream] { self.state.withLock { $0.refused.status(at: SystemClock.wallTime()) } }

    /// Ends every stream. The clients continue with what they have and connect again later.
    func stop() {
        let streams = self.state.withLock { state in
            state.isStopping = true
            return Array(state.streams.values)
        }
        for stream in streams { stream.mailbox.end(.shuttingDown) }
    }

    var methods: [String: GRPCServer.Handler] {
        let service = "/envoy.service.discovery.v3.AggregatedDiscoveryService"
        return [
            "\(service)/DeltaAggregatedResources": { call throws(GRPCError) in
                try await self.serve(call, .incremental)
            },
            "\(service)/StreamAggregatedResources": { call throws(GRPCError) in try await self.serve(call, .whole) },
        ]
    }

    // MARK: - One stream

    private func serve(_ call: ServerCall, _ variant: AdsSession.Variant) async throws(GRPCError) {
        var client: ProxyNode?
        do throws(XdsError) {
            guard let slot: Quota.Reservation = self.slots.reserve(for: Owner(address: call.client)) else {
                throw .overloaded("this agent configures \(self.slots.used) proxies already")
            }
            defer { withExtendedLifetime(slot) {} }
            let stream = try self.open(call, variant)
            defer { self.state.withLock { $0.streams[stream.id] = nil } }
            let deadline = call.eventLoop.scheduleTask(in: Self.firstTime) {
                if stream.proxy != nil { return }
                stream.mailbox.end(.badRequest("no request with the id of the proxy arrived in time"))
            }
            let result = await self.converse(stream, with: &client)
            deadline.cancel()
            if let proxy = stream.proxy { await self.configurations.close(stream, for: proxy.id) }
            if let result { throw result }
        } catch {
            self.report(error, of: client)
            throw GRPCError(error)
        }
    }

    private func report(_ error: XdsError, of client: ProxyNode?) {
        if error == .shuttingDown { return }
        let (id, version) = (String((client?.id ?? "").prefix(512)), String((client?.version ?? "").prefix(64)))
        let now = SystemClock.wallTime()
        guard self.state.withLock({ $0.refused.note(error, of: id, envoyVersion: version, at: now) }) else { return }
        self.logger.log(
            level: error.isNormal ? .info : .warning,
            error.isNormal ? "a proxy gets no more configuration" : "refused a proxy",
            metadata: ["proxy": "\(id)", "reason": "\(error)"])
    }

    private func open(_ call: ServerCall, _ variant: AdsSession.Variant) throws(XdsError) -> AdsStream {
        let stream: AdsStream? = self.state.withLock { state in
            if state.isStopping { return nil }
            state.lastID += 1
            let stream = AdsStream(id: state.lastID, variant, call)
            state.streams[stream.id] = stream
            return stream
        }
        guard let stream else { throw .shuttingDown }
        return stream
    }

    /// Handles one event after the other, and sends all answers to an event before the next one. Returns the error that
    /// ended the stream, or nil if the client ended it.
    /// - Parameter client: set to who the client says that it is, even if it is refused.
    private func converse(_ stream: AdsStream, with client: inout ProxyNode?) async -> XdsError? {
        while true {
            do {
                switch await stream.mailbox.next() {
                case .end(let error): return error
                case .resources(let resources): try await self.handle(.resources(resources), stream)
                case .retry: try await self.handle(.retry, stream)
                case .message(let bytes):
                    let message = try stream.variant.request(bytes)
                    client = client ?? message.proxy
                    if let error = await self.identify(message, stream) { return error }
                    if let request = message.request { try await self.handle(.request(request), stream) }
                }
            } catch let error as XdsError {
                return error
            } catch {
                // The client has disconnected.
                return nil
            }
        }
    }

    private func identify(_ message: AdsMessage, _ stream: AdsStream) async -> XdsError? {
        let proxy: ProxyNode? = message.proxy
        if let known = stream.proxy {
            let isSame = proxy.map { $0.id == known.id || $0.id.isEmpty } ?? true
            return isSame ? nil : .badRequest("the stream of \"\(known.id)\" can't be used for another proxy")
        }
        guard let proxy, !proxy.id.isEmpty else {
            return .badRequest("the first request does not contain the id of the proxy")
        }
        do throws(XdsError) {
            try await self.configurations.open(stream, for: proxy.id)
        } catch {
            // An Envoy without a configuration has no calls to check.
            guard message.request?.versions.isEmpty == false,
                let reason = await self.configurations.openInbound(stream, for: proxy.id, after: error)
            else { return error }
            self.report(reason, of: proxy)
        }
        stream.proxy = proxy
        self.state.withLock { $0.refused.accepted(proxy.id) }
        return nil
    }

    private func handle(_ input: AdsSession.Input, _ stream: AdsStream) async throws {
        for directive in try stream.step(input) {
            switch directive {
            case .send(let response): try await stream.call.send(stream.variant.bytes(response, for: stream.proxy))
            case .refused(let type, let names, let reason, let keepsOld):
                // The resources of a larger response are sent again one at a time. Then the log names the bad one.
                self.logger.log(
                    level: names.count > 1 ? .debug : .warning,
                    type == .filter
                        ? "a proxy refused a filter: it is skipped, or denies calls if it restricts access"
                        : keepsOld
                            ? "a proxy refused a new configuration and keeps the old one"
                            : "a proxy refused a new configuration and lacks this part: calls that need it fail",
                    metadata: [
                        "proxy": "\(stream.proxy?.id ?? "")", "type": "\(type.name)",
                        "names": "\(names.prefix(5).joined(separator: ", "))", "reason": "\(reason)",
                    ])
            }
        }
        if case .request(let request) = input, request.type >= .listener { self.configurations.ledger.noteChange() }
        if stream.claimProgress(), let id = stream.proxy?.id {
            await self.aboutToListen(id)
            await self.configurations.remember(stream.heldChains, of: id)
        }
        if stream.claimRetry() {
            _ = stream.call.eventLoop.scheduleTask(in: Self.retryTime) { stream.mailbox.retry() }
        }
    }
}

extension GRPCError {
    /// The error that Envoy writes to its log.
    fileprivate init(_ error: XdsError) {
        switch error {
        case .unknownProxy, .deregistered, .changed: self = .status(.notFound, error.description)
        case .notAProxy: self = .status(.failedPrecondition, error.description)
        case .badRequest, .badCertificate: self = .status(.invalidArgument, error.description)
        case .overloaded: self = .status(.resourceExhausted, error.description)
        case .denied: self = .status(.permissionDenied, error.description)
        case .shuttingDown: self = .status(.unavailable, error.description)
        }
    }
}
