import AccessPolicy
import ClusterAPI
import Forwarding
import Registry
import Threads
import Units

/// The options of a read from its query string (see Consul's API documentation, "Blocking queries").
public struct ReadOptions: Sendable {
    public var consistency = Consistency.default
    /// The read waits until the index exceeds this. 0 to answer immediately.
    public var index: UInt64 = 0
    public var wait: Nanoseconds
    /// The maximum age of a stale answer. Nil for any age.
    var oldest: Nanoseconds?

    /// The mode's name in `X-Consul-Effective-Consistency`.
    public var consistencyName: StaticString {
        switch self.consistency {
        case .stale: "stale"
        case .default: "leader"
        case .consistent: "consistent"
        }
    }

    /// Some writes refuse the same invalid parameters as reads.
    public static func check(_ query: Query, _ settings: HTTPAPISettings) throws(APIError) {
        if !query.isEmpty { _ = try ReadOptions(query, settings) }
    }

    public init(_ query: Query, _ settings: borrowing HTTPAPISettings) throws(APIError) {
        self.wait = settings.defaultWait
        if query.isEmpty { return }
        if let text = query.first("wait"), !text.isEmpty {
            guard let wait = GoDuration.parse(text) else { throw APIError(400, "Invalid wait time") }
            // Go's zero value means that the parameter is missing.
            self.wait = wait == .zero ? settings.defaultWait : min(wait, settings.maximumWait)
        }
        if let text = query.first("index"), !text.isEmpty {
            guard let index = UInt64(text), !text.hasPrefix("+") else { throw APIError(400, "Invalid index") }
            self.index = index
        }
        try self.readConsistency(query)
    }

    private mutating func readConsistency(_ query: Query) throws(APIError) {
        let isConsistent = query.has("consistent")
        if isConsistent { self.consistency = .consistent }
        let age = query.first("max_stale").flatMap { GoDuration.parse($0) } ?? .zero
        if isConsistent, query.has("stale") || age > .zero {
            throw APIError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.")
        }
        if query.has("stale") { self.consistency = .stale }
        if isConsistent && query.has("cached") {
            throw APIError(400, "Cannot specify ?cached with ?consistent, conflicting semantics.")
        }
        if let text = query.first("max_stale"), !text.isEmpty {
            guard let oldest = GoDuration.parse(text) else {
                throw APIError(400, "Invalid max_stale value \"\(text)\"")
            }
            // A linearizable answer is never too old.
            if self.consistency == .stale { self.oldest = oldest }
        }
    }
}

extension HTTPAPI {
    /// Answers a read immediately. With `?index`, waits until the answer's index exceeds it or the time is over. What the
    /// caller may not see is left out before `reply`.
    /// - Parameters:
    /// - first: the state for the first attempt. Nil to use the one that the request requires.
    /// - quick: returns an answer from a later state if that takes little work.
    /// - query: called once for each state.
    public func read<Value: AccessFiltered>(
        _ request: APIRequest, isCatalog: Bool = false, from first: consuming ReadView? = nil,
        quick: QuickAnswer? = nil, _ query: (Registry) throws(APIError) -> Answer<Value>,
        _ reply: (Value, ReadHeaders) throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        let options = try ReadOptions(request.query, self.settings)
        if request.phase.isOnLoop { return APIResponse(result: try self.park(request, options, quick, query)) }
        var view: ReadView
        if let first = first.take() { view = first } else { view = try await self.firstView(request, options) }
        try self.checkStillWanted(request)
        var answer = try query(view.registry)
        let lowest: UInt64 = self.rightsIndex(of: request)
        var index: UInt64 = max(answer.index, lowest)
        if options.index > 0 && index <= options.index {
            // Nothing tells of a new history in another datacenter, or of changes without a view.
            let isBrief: Bool = request.source.isFetched || request.readsFarView && options.index > max(index, 1)
            let longest: Nanoseconds = isBrief ? .seconds(1) : Nanoseconds(.max)
            var pause =
                request.phase.wait
                ?? BlockingWait(
                    first: index, began: self.surroundings.now(),
                    time: min(longest, self.time(of: options, request)))
            // A lower index than before means that the state was replaced. The client then starts again from there.
            while index <= options.index && index >= pause.first {
                let left = pause.deadline.since(self.surroundings.now())
                if left == .zero || request.connection?.ending == .draining { break }
                if self.isFromOtherHistory(request, isAhead: options.index > index, pause) { break }
                (pause.seen, pause.watch) = (view.registry.appliedIndex, answer.watch)
                if request.phase.allowsParking, case .server = request.source {
                    return APIResponse(result: .parked(try ParkedRead(self, request, pause, quick)))
                }
                // Each old state would keep its rows in memory for minutes.
                _ = (consume view, consume answer)
                try await self.waitForChange(of: pause.watch, after: pause.seen, left, request)
                view = try await self.next(after: pause, request, options)
                if let response = quick?(view) { return response }
                request.received.budget?.renew()
                answer = try query(view.registry)
                index = max(answer.index, lowest)
            }
        }
        var mark =
            isCatalog
            ? self.catalogMark(request, options, view, index: answer.index) : ReadHeaders(view, index: answer.index)
        mark.raiseIndex(to: lowest)
        if !request.caller.isUnlimited, answer.value.removeHidden(from: request.caller) {
            // Callers without a token are not told that there is more.
            mark.isFiltered = request.caller.kind == .token
        }
        return try reply(answer.value, mark)
    }

    /// If a client waits for a change that this server has not applied yet, the request needs no task: it is parked at
    /// once, and gets its consistency there. So thousands of simultaneous requests need no memory for a state. The read
    /// needs a task if there is already an answer, or if the query takes longer.
    private func park<Value: AccessFiltered>(
        _ request: APIRequest, _ options: ReadOptions, _ quick: QuickAnswer?,
        _ query: (Registry) throws(APIError) -> Answer<Value>
    ) throws(APIError) -> ReadResult {
        guard quick != nil, options.index > 0, case .server = request.source, request.connection?.ending == nil,
            let view = try self.server.currentView, view.knownLeader
        else { return .needsTask }
        var answer = try query(view.registry)
        answer.index = max(answer.index, self.rightsIndex(of: request))
        guard answer.index <= options.index else { return .needsTask }
        var pause = BlockingWait(
            first: answer.index, began: self.surroundings.now(), time: self.time(of: options, request))
        if options.index > answer.index, self.isFromOtherHistory(request, isAhead: true, pause) { return .needsTask }
        (pause.seen, pause.watch) = (view.registry.appliedIndex, answer.watch)
        return .parked(try ParkedRead(self, request, pause, quick, unconfirmed: options))
    }

    /// True if the client's index may be from an earlier history. It then gets the answer at once, and sees the new index.
    /// - Parameter isAhead: true if the client's index is higher than that of the answer.
    private func isFromOtherHistory(_ request: APIRequest, isAhead: Bool, _ pause: BlockingWait) -> Bool {
        if isAhead, request.received.agent.hasNewHistory { return true }
        guard let history = self.cluster.newHistory else { return false }
        return pause.began < history.noticed || (isAhead && history.doubtsIndexes(at: pause.began))
    }

    func firstView(_ request: APIRequest, _ options: ReadOptions) async throws(APIError) -> ReadView {
        switch request.phase {
        case .prefetched(let view): return view
        case .inTask, .onLoop, .parkable: return try await self.view(request, options)
        case .resumed(let pause):
            if request.connection?.ending == .closed { throw .clientGone }
            return try await self.next(after: pause, request, options)
        }
    }

    /// Returns the state to query after a change. A newer state of this server satisfies the same consistency as the
    /// first one, because both contain everything that was committed before the request arrived. So a thousand requests
    /// that wait for one change don't ask the leader. After a timeout the leader is asked again, so that an answer
    /// without news is at least certain.
    private func next(
        after pause: BlockingWait, _ request: APIRequest, _ options: ReadOptions
    ) async throws(APIError) -> ReadView {
        if case .server = request.source { try await self.waitForState(reaching: options.index, pause, request) }
        if case .server = request.source, self.surroundings.now() < pause.deadline,
            let newest = try self.server.currentView,
            newest.registry.appliedIndex > pause.seen
        {
            return newest
        }
        if request.readsPeer, case .view(let topic, _) = request.source {
            return try await self.peerView(of: topic, wasUnknown: pause.seen.rawValue == 0)
        }
        return try await self.view(request, options)
    }

    /// No answer has a higher index than its state. So a wait for a higher one needs no query after each write.
    private func waitForState(reaching index: UInt64, _ pause: BlockingWait, _ request: APIRequest)
        async throws(APIError)
    {
        while let (applied, shown) = try self.server.currentView?.reading({ ($0.appliedIndex, $0.shownIndex) }),
            index > shown, shown >= pause.first, applied >= pause.seen, request.connection?.ending == nil,
            !self.isFromOtherHistory(request, isAhead: true, pause)
        {
            let left: Nanoseconds = pause.deadline.since(self.surroundings.now())
            if left == .zero { return }
            if index - shown < 100_000 {
                try await self.waitForChange(of: pause.watch, after: applied, left, request)
            } else {
                // An entry takes more than 1 µs. No write touches the empty key, but a restore touches all.
                let time: Nanoseconds = min(left, .milliseconds(min((index - shown) / 1000, 10_000)))
                try await self.waitForChange(
                    of: [WatchKey(table: .kv, key: ByteKey([]))], after: applied, time, request)
            }
        }
    }

    private func view(_ request: APIRequest, _ options: ReadOptions) async throws(APIError) -> ReadView {
        switch request.source {
        // The age of an agent's view was checked when it was chosen.
        case .view, .fetched: return try await self.view(request, options.consistency)
        case .server:
            let server = try self.server
            let found = await withCheckedContinuation { continuation in
                self.view(options, of: server) { continuation.resume(returning: $0) }
            }
            return try found.mapError { APIError($0) }.get()
        }
    }

    /// Finds a state that satisfies the options, for reads with and without a task. If the server's own state is older
    /// than the request allows, this asks the leader for a newer one. `completion` is called once on any thread.
    func view(
        _ options: ReadOptions, of server: any ServerAPI,
        _ completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void
    ) {
        let timeout = self.settings.readTimeout
        guard let oldest = options.oldest else {
            return server.view(options.consistency, timeout: timeout, completion: completion)
        }
        server.view(options.consistency, timeout: timeout) { found in
            guard case .success(let view) = found, view.lastContact > oldest else { return completion(found) }
            server.view(.default, timeout: timeout, completion: completion)
        }
    }

    /// - Parameter acceptsCached: true if only some requests of the route do.
    public func catalogMark(
        _ request: APIRequest, _ options: ReadOptions, _ view: ReadView, index: UInt64, acceptsCached: Bool = false
    ) -> ReadHeaders {
        var mark = ReadHeaders(view, index: index)
        mark.consistency = options.consistencyName
        mark.namesBackend = options.index > 0 && request.route?.stream == .health
        if request.readsFarView {
            let hashes: StateHashes = view.reading { $0.hashes }
            mark.rowsHash = UInt64(truncatingIfNeeded: hashes.nodes &+ hashes.services &+ hashes.checks)
        }
        if request.query.has("cached"), acceptsCached || request.has(.acceptsCached) {
            switch request.source {
            case .server: mark.cache = .init(isHit: true, age: .zero)
            case .fetched: mark.cache = .init(isHit: false, age: .zero)
            case .view(_, let isCacheHit): mark.cache = .init(isHit: isCacheHit, age: view.lastContact)
            }
        }
        return mark
    }

    public func view(_ consistency: Consistency) async throws(APIError) -> ReadView {
        let server = try self.server
        do throws(ClusterError) {
            return try await server.view(consistency, timeout: self.settings.readTimeout)
        } catch {
            throw APIError(error)
        }
    }

    /// How long to wait for a change. A client agent waits for its client's time plus `forwardMargin`. Time that it has
    /// already spent waiting at another, lost server is subtracted.
    private func time(of options: ReadOptions, _ request: APIRequest) -> Nanoseconds {
        let wait = self.jittered(options.wait)
        guard let timeLimit = request.timeLimit else { return wait }
        let margin = self.forwardMargin
        return timeLimit > margin ? min(wait, Nanoseconds(timeLimit.rawValue - margin.rawValue)) : .zero
    }

    /// Adds up to one sixteenth, so that clients that started together don't return together.
    private func jittered(_ wait: Nanoseconds) -> Nanoseconds {
        wait + Nanoseconds(self.surroundings.random(wait.rawValue / 16))
    }

    private func waitForChange(
        of watch: [WatchKey], after index: LogIndex, _ timeout: Nanoseconds, _ request: APIRequest
    ) async throws(APIError) {
        let slot: Quota.Reservation = try self.startWaiting(request, wasAdmitted: request.phase.wait != nil)
        defer { withExtendedLifetime(slot) {} }
        let change: @Sendable () async throws(ClusterError) -> Void
        switch request.source {
        case .fetched:
            change = { [pause = self.surroundings.pause] () async throws(ClusterError) in _ = try? await pause(timeout)
            }
        case .view(let topic, _) where request.readsPeer:
            change = { () async throws(ClusterError) in await self.waitForPeer(topic, after: index, timeout: timeout) }
        case .view(let topic, _):
            let cluster = self.cluster
            change = { () async throws(ClusterError) in
                try await cluster.waitForChange(of: topic, after: index, timeout: timeout)
            }
        case .server:
            let server = try self.server
            change = { () async throws(ClusterError) in
                try await server.waitForChange(of: watch, after: index, timeout: timeout)
            }
        }
        let wait: @Sendable () async -> Result<Void, ClusterError> = {
            do throws(ClusterError) { return .success(try await change()) } catch { return .failure(error) }
        }
        let result = if let connection = request.connection { await connection.run(wait) } else { await wait() }
        if request.connection?.ending == .closed || Task.isCancelled { throw .clientGone }
        if request.connection?.ending == .draining { return }
        if case .failure(let error) = result { throw APIError(error) }
    }
}
