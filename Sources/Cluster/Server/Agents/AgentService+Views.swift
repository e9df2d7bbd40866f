import AccessPolicy
import Authentication
import Certificates
import ClusterAPI
import FoundationEssentials
import Leases
import NodeParts
import Protocol
import Registry
import Synchronization
import Threads
import Transport
import Units
import Views

// Answers the views of agents: the answer is sent when the topic differs from what the agent has.
extension AgentService {
    private static var longestWait: Nanoseconds { .seconds(600) }
    private static var readTime: Nanoseconds { .seconds(5) }

    /// A request that is not answered yet. It has a task only while it looks at the state, because a server holds tens of
    /// thousands.
    private final class Held: Sendable {
        let request: PeerViewRequest
        let topic: ViewTopic
        let owner: Owner
        /// Taken at the first wait. So a node at its limit still gets what needs no wait.
        let slot: Mutex<Quota.Reservation?> = Mutex(nil)
        let began: Instant
        let deadline: Instant
        let reply: @Sendable (PeerResponse) -> Void
        /// `endWait` belongs to the look with the number `looks`.
        let state: Mutex<(isCancelled: Bool, looks: Int, endWait: (@Sendable () -> Void)?)> = Mutex((false, 0, nil))

        init(
            _ request: PeerViewRequest, _ topic: ViewTopic, owner: Owner, began: Instant, time: Nanoseconds,
            reply: @escaping @Sendable (PeerResponse) -> Void
        ) {
            (self.request, self.topic, self.owner, self.reply) = (request, topic, owner, reply)
            (self.began, self.deadline) = (began, began + time)
        }

        func cancel() {
            self.state.withLock { state in
                state.isCancelled = true
                return state.endWait
            }?()
        }
    }

    /// Calls `reply` once, on any thread.
    /// - Parameter node: is charged for the wait.
    /// - Returns: a function to call when the agent no longer waits.
    public func answer(
        _ request: PeerViewRequest, from node: String, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> @Sendable () -> Void {
        func refuse(_ kind: FailureKind, _ text: String) -> @Sendable () -> Void {
            reply(.failure(kind, text))
            return {}
        }
        if !request.compared.isEmpty {
            let task: Task<Void, Never> = Task(executorPreference: self.ports.surroundings.executor) {
                reply(await self.compare(request))
            }
            return { task.cancel() }
        }
        guard let topic = ViewTopic(kind: request.kind, key: Array(request.key)) else {
            return refuse(.invalid, "this server does not know this kind of data: upgrade it to the agent's version")
        }
        if let denial = self.denial(of: topic) { return refuse(.denied, denial) }
        var time: Nanoseconds = min(.milliseconds(UInt64(request.waitMs)), Self.longestWait)
        let now: Instant = self.ports.surroundings.now()
        // Agents that have come together must not ask again together. Waits end at full seconds, so one wake-up serves many.
        if time > .seconds(60) {
            let end: UInt64 = (now + time).rawValue - self.ports.surroundings.random(time.rawValue / 2)
            time = Instant(nanoseconds: end - end % 1_000_000_000).since(now)
        }
        let owner = Owner(address: node)
        if topic.datacenter != nil {
            let task: Task<Void, Never> = Task { [time] in
                reply(await self.answer(request, far: topic, for: owner, within: time))
            }
            return { task.cancel() }
        }
        let held: Held = .init(request, topic, owner: owner, began: now, time: time, reply: reply)
        self.goOn(held)
        return { held.cancel() }
    }

    /// Answers a view request, for a caller with a task.
    public func answer(_ request: PeerViewRequest, from node: String = "") async -> PeerResponse {
        let answers = AsyncStream.makeStream(of: PeerResponse.self)
        let cancel: @Sendable () -> Void = self.answer(request, from: node) { answers.continuation.yield($0) }
        for await answer in answers.stream { return answer }
        cancel()
        return Self.stopping
    }

    private func denial(of topic: ViewTopic) -> String? {
        // The keys are sealed, but only servers need them.
        if case .documents(let kinds) = topic, kinds.contains(MeshAuthorityState.kind) {
            return "agents may not read the keys of the mesh"
        }
        if self.ports.guardsViews, !topic.isOpenToAgents {
            return "an agent may follow only the catalog and configuration entries"
        }
        return nil
    }

    private func version(of topic: ViewTopic, in registry: Registry) async -> ViewCache.Version {
        let server: Server? = topic == .preparedQueries ? self.ports as? Server : nil
        let shown: Registry.ShownRows? = server.map { registry.queriesForAgents($0.tokenSecrets, try? $0.callers()) }
        return await self.ports.viewCache.version(of: topic, in: registry, shown: shown)
    }

    /// Confirms the views for which `look` would find no change at once. The agent asks about each of the others, so all waiting
    /// and refusing is left to those requests.
    private func compare(_ request: PeerViewRequest) async -> PeerResponse {
        var response: PeerResponse = .init()
        response.view = PeerViewAnswer()
        guard let view = self.ports.view(mustBeReady: true) else { return response }
        let registry: Registry = view.registry
        guard registry.appliedIndex.rawValue >= request.applied else { return response }
        response.view.applied = registry.appliedIndex.rawValue
        (response.view.lastContactNs, response.view.knownLeader) = (view.lastContact.rawValue, view.knownLeader)
        for (place, hash) in request.compared.prefix(ViewQuestion.comparedMax).enumerated() where !Task.isCancelled {
            guard let topic = ViewTopic(kind: hash.kind, key: Array(hash.key)), self.denial(of: topic) == nil,
                topic.datacenter == nil
            else {
                continue
            }
            let version: ViewCache.Version = await self.version(of: topic, in: registry)
            if version.part.index == hash.index || topic.hasSharedIndex, version.digest == Array(hash.digest) {
                response.view.unchanged.append(UInt32(place))
            }
        }
        return response
    }

    private static var stopping: PeerResponse { .failure(.unavailable, "this server is stopping") }

    private func goOn(_ held: Held) {
        let (isCancelled, number): (Bool, Int) = held.state.withLock { state in
            (state.looks, state.endWait) = (state.looks + 1, nil)
            return (state.isCancelled, state.looks)
        }
        if isCancelled { return held.reply(Self.stopping) }
        Task(executorPreference: self.ports.surroundings.executor) {
            do throws(ClusterError) {
                switch try await self.look(at: held.topic, held.request, since: held.began, until: held.deadline) {
                case .answer(let response): held.reply(response)
                case .wait(let watch, let seen): try self.park(held, afterLook: number, for: watch, after: seen)
                }
            } catch {
                held.reply(RefusalWire.response(to: error))
            }
        }
    }

    private func park(_ held: Held, afterLook number: Int, for watch: [WatchKey], after index: LogIndex)
        throws(ClusterError)
    {
        if self.ports.isStopping { throw .shuttingDown }
        if held.slot.withLock({ $0 == nil }) {
            let slot: Quota.Reservation = try self.reserveWait(for: held.owner)
            held.slot.withLock { $0 = slot }
        }
        let left: Nanoseconds = held.deadline.since(self.ports.surroundings.now())
        guard let end = self.ports.watches.watch(watch, after: index, timeout: left, wake: { self.goOn(held) }) else {
            throw .overloaded(leaderOnly: false)
        }
        let isCancelled: Bool = held.state.withLock { state in
            if state.looks == number { state.endWait = end }
            return state.isCancelled
        }
        if isCancelled { end() }
    }

    private func reserveWait(for owner: Owner) throws(ClusterError) -> Quota.Reservation {
        guard let slot = self.ports.watches.views.reserve(for: owner) else { throw .overloaded(leaderOnly: false) }
        return slot
    }

    private enum Finding {
        case answer(PeerResponse)
        /// This case has no state, because that would keep old rows in memory.
        case wait([WatchKey], after: LogIndex)
    }

    private func look(
        at topic: ViewTopic, _ request: PeerViewRequest, since began: Instant, until deadline: Instant
    ) async throws(ClusterError) -> Finding {
        let (cache, digest): (ViewCache, [UInt8]) = (self.ports.viewCache, Array(request.digest))
        let pause: Nanoseconds? =
            request.waitMs > 0 ? await cache.pause(of: topic, at: self.ports.surroundings.now()) : nil
        if let pause { try? await self.ports.surroundings.pause(pause) }
        let now: Instant = self.ports.surroundings.now()
        var view: ReadView = try await self.router.view(.stale, timeout: Self.readTime)
        if pause != nil, case let shared = await cache.stateOfRound(offering: view, at: now),
            shared.reading({ $0.appliedIndex.rawValue }) >= request.applied
        {
            view = shared
        }
        // Within one history, the agent must never show an older state than it already did.
        if view.registry.appliedIndex.rawValue < request.applied {
            view = try await self.router.view(.default, timeout: Self.readTime)
        }
        let isOtherHistory: Bool = view.registry.appliedIndex.rawValue < request.applied
        let version: ViewCache.Version = await self.version(of: topic, in: view.registry)
        let isOver: Bool = deadline <= now
        let hasNewIndex: Bool = version.part.index != request.index && (isOver || !topic.hasSharedIndex)
        let hasChanged: Bool = isOtherHistory || version.digest != digest || hasNewIndex
        if hasChanged || isOver {
            return .answer(await self.answer(hasChanged ? version : nil, topic, digest, view, held: now.since(began)))
        }
        if self.ports.withLeases({ $0.isDismissing }) { return .answer(Self.stopping) }
        // If nothing changed up to a later index, the version is still current at that index.
        return .wait(version.part.watch, after: max(version.part.appliedIndex, view.registry.appliedIndex))
    }

    /// Passes on this server's view of another datacenter. Only a refusal makes the agent drop its rows.
    private func answer(_ request: PeerViewRequest, far topic: ViewTopic, for owner: Owner, within time: Nanoseconds)
        async
        -> PeerResponse
    {
        let began: Instant = self.ports.surroundings.now()
        do throws(ClusterError) {
            guard let node = self.ports as? any NodeAPI else { throw .noPath }
            while !Task.isCancelled, !self.ports.isStopping, !self.ports.withLeases({ $0.isDismissing }) {
                switch try await self.look(at: topic, of: node, request, since: began, until: began + time) {
                case .answer(let response): return response
                case .wait(_, let seen):
                    let slot: Quota.Reservation = try self.reserveWait(for: owner)
                    defer { withExtendedLifetime(slot) {} }
                    // Each look keeps the server's view in use.
                    let left: Nanoseconds = min((began + time).since(self.ports.surroundings.now()), .seconds(300))
                    try await node.waitForChange(of: topic, after: seen, timeout: left)
                }
            }
            return Self.stopping
        } catch {
            if error.isNoPath { return .failure(.notFound, "\(error)") }
            if case .refused(let kind, let text) = error { return .failure(kind, text) }
            return .failure(.unavailable, "\(error)")
        }
    }

    private func look(
        at topic: ViewTopic, of node: any NodeAPI, _ request: PeerViewRequest, since began: Instant,
        until deadline: Instant
    ) async throws(ClusterError) -> Finding {
        let (cache, digest): (ViewCache, [UInt8]) = (self.ports.viewCache, Array(request.digest))
        if request.waitMs > 0, let pause = await cache.pause(of: topic, at: self.ports.surroundings.now()) {
            try? await self.ports.surroundings.pause(pause)
        }
        var now: Instant = self.ports.surroundings.now()
        var view: ReadView = try await node.view(of: topic, timeout: Self.readTime).view
        var version: ViewCache.Version = await cache.version(of: topic, in: view.registry)

        // The agent may have newer rows from another server. These win only if they were confirmed after its request, as
        // those of a new history are.
        while version.part.appliedIndex.rawValue < request.applied, version.digest != digest,
            view.lastContact >= now.since(began)
        {
            guard view.knownLeader, !Task.isCancelled else { throw .unreachableDatacenter }
            try await node.waitForChange(of: topic, after: version.part.appliedIndex, timeout: .milliseconds(500))
            now = self.ports.surroundings.now()
            view = try await node.view(of: topic, timeout: Self.readTime).view
            version = await cache.version(of: topic, in: view.registry)
        }
        let hasChanged: Bool = version.digest != digest || version.part.index > request.index
        guard hasChanged || deadline <= now else { return .wait([], after: version.part.appliedIndex) }
        return .answer(await self.answer(hasChanged ? version : nil, topic, digest, view, held: now.since(began)))
    }

    /// - Parameter version: nil if the agent is up to date.
    private func answer(
        _ version: ViewCache.Version?, _ topic: ViewTopic, _ digest: [UInt8], _ view: ReadView, held: Nanoseconds
    ) async -> PeerResponse {
        var response: PeerResponse = .init()
        response.view = PeerViewAnswer()
        response.view.applied = view.registry.appliedIndex.rawValue
        response.view.lastContactNs = view.lastContact.rawValue
        response.view.knownLeader = view.knownLeader
        response.view.heldNs = held.rawValue
        guard let version else { return response }
        let now: Instant = self.ports.surroundings.now()
        guard let difference = await self.ports.viewCache.difference(to: version, of: topic, from: digest, at: now)
        else {
            return .failure(.tooLarge, "there are too many rows to send to an agent")
        }
        response.view.difference = .init(difference)
        response.view.digest = .init(version.digest)
        response.view.index = version.part.index
        if topic.datacenter == nil, self.ports.guardsViews {
            response.view.rightsIndex = await self.ports.viewCache.rightsIndex
        }
        response.view.applied = max(response.view.applied, version.part.appliedIndex.rawValue)
        return response
    }
}

extension ViewTopic {
    /// True if the index rises with each change of any service. That alone is no reason to send thousands of answers.
    fileprivate var hasSharedIndex: Bool { if case .meshService = self { true } else { self == .meshGateways } }
}
