import AccessPolicy
import ClusterAPI
import Forwarding
import NIOCore
import Registry
import Synchronization
import Units

/// A cache for the bodies of lists, each with the index of its answer. A body is valid as long as the index is the
/// same.
///
/// The output of a check can change without a new index, and in a large cluster some output changes all the time. So a
/// body that shows outputs is valid for one second, or longer if no output has changed at all. This is not much older
/// than what agents report, because they report once a second. And a thousand clients of one list still share a body.
///
/// Bodies count for the limit as they are. Those that were compressed, too, need a little more memory.
///
/// Callers with the same rights for nodes and services share their bodies. Unused ones give way first, and then those for a
/// part of the catalog.
final class AnswerCache: Sendable {
    private struct Entry {
        var index: UInt64
        /// See `ReadHeaders`.
        var rowsHash: UInt64
        var outputs: Outputs
        /// Nil when the body was too large for the cache.
        var body: CachedBody?
        /// The size of the body in bytes.
        var size: Int
        var headerRules: HeaderRules
        /// See `ReadHeaders`.
        var isFiltered: Bool
    }

    /// The version of all outputs when the body was written, and the time when that version was read. The version is 0
    /// if the body shows no outputs.
    struct Outputs {
        var version: UInt64
        var time: Instant
    }

    /// The rules for the index and the headers of an answer whose body is cached.
    struct HeaderRules: Sendable {
        /// False if the answer has no headers of the catalog (see `ReadHeaders`).
        var isCatalog: Bool
        /// True if the body contains outputs of checks.
        var showsOutputs: Bool
        /// Returns the answer's index quickly. It must change with every change of the answer, except of outputs.
        var index: @Sendable (Registry) -> UInt64
        /// True if the body is for callers that see only a part of the catalog.
        var isPartial: Bool
    }

    private static let outputsAge = Nanoseconds.seconds(1)

    private struct State {
        /// By bytes, because `String` treats some texts with different bytes as equal.
        var entries: SizedCache<[UInt8], Entry>
        /// A request that began before this time may have a state of an earlier history.
        var historyBegan: Instant = .start
    }

    private let limit: Int
    private let state: Mutex<State>

    init(limit: ByteCount) {
        self.limit = limit.rawValue
        self.state = Mutex(State(entries: SizedCache(limit: limit.rawValue)))
    }

    /// - Parameter outputs: the current version and time.
    func body(_ key: [UInt8], index: UInt64, rowsHash: UInt64, _ outputs: Outputs) -> (
        body: CachedBody, isFiltered: Bool
    )? {
        self.state.withLock { state in
            guard let entry = state.entries.value(for: key), entry.index == index, entry.rowsHash == rowsHash,
                entry.outputs.version == outputs.version || outputs.time.since(entry.outputs.time) < Self.outputsAge
            else { return nil }
            return entry.body.map { ($0, entry.isFiltered) }
        }
    }

    /// Nil if there is no body for this key, with any index.
    func headerRules(of key: [UInt8]) -> HeaderRules? {
        self.state.withLock { $0.entries.value(for: key).flatMap { $0.body == nil ? nil : $0.headerRules } }
    }

    /// True if the last body for this key, with any index, was small enough to be written within microseconds.
    func isSmall(_ key: [UInt8]) -> Bool {
        self.state.withLock { $0.entries.value(for: key).map { $0.size <= Self.smallBody } ?? false }
    }

    /// In bytes.
    private static let smallBody = 32 << 10

    /// Returns the body if it is cached.
    /// - Parameter began: when the request began.
    func store(
        _ body: ByteBuffer, as key: [UInt8], index: UInt64, _ outputs: Outputs, _ headerRules: HeaderRules,
        mark: ReadHeaders, began: Instant
    ) -> CachedBody? {
        // Anybody can ask for any number of empty lists. They must not displace the bodies of others.
        if self.limit <= 0 || headerRules.isPartial && body.readableBytes <= 4 { return nil }
        // One very large body would displace all others.
        let cached = body.readableBytes <= self.limit / 8 ? CachedBody(Self.fitted(body)) : nil
        let entry = Entry(
            index: cached == nil ? .max : index, rowsHash: mark.rowsHash, outputs: outputs, body: cached,
            size: body.readableBytes,
            headerRules: headerRules, isFiltered: mark.isFiltered)
        let bytes: Int = (cached == nil ? 0 : body.readableBytes) + key.count + 256
        self.state.withLock { state in
            if began >= state.historyBegan {
                state.entries.store(entry, for: key, bytes: bytes, isMinor: headerRules.isPartial)
            }
        }
        return cached
    }

    /// A filter may leave most of a buffer empty.
    private static func fitted(_ body: ByteBuffer) -> ByteBuffer {
        body.storageCapacity > 4 * body.readableBytes + 1024 ? ByteBuffer(bytes: body.readableBytesView) : body
    }

    /// In another history, the same index may stand for another body.
    func beginHistory(at now: Instant) {
        self.state.withLock { $0 = State(entries: SizedCache(limit: self.limit), historyBegan: now) }
    }

    func removeUnused() { self.state.withLock { $0.entries.removeUnused() } }

    var bytes: Int { self.state.withLock { $0.entries.bytes } }
}

extension APIRequest {
    /// Everything except the rows that determines a list's body. Nil when the body must not be cached.
    func cacheKey(for caller: Caller) -> [UInt8]? {
        var key: [UInt8]? = self.cacheKeyOfTarget
        // Indented bodies of `-dev` would reach agents, which have not asked for them.
        if self.received.isAlwaysPretty { key?.insert(.max, at: 0) }
        if caller.seesCatalog { return key }
        return key.map { [UInt8.max - 1] + caller.catalogRights + $0 }
    }

    /// The key in `ReceivedBodies`. Nil if the server would not name the body.
    var keyOfReceivedBody: [UInt8]? {
        guard self.has(.answersFromCache) || self.has(.repeatsBodies) else { return nil }
        return self.cacheKeyOfTarget ?? Array(self.target.utf8)
    }

    private var cacheKeyOfTarget: [UInt8]? {
        if self.query.isEmpty { return self.path }
        guard self.target.utf8.count <= 1024, !self.query.has("near") else { return nil }
        // Each part follows its length, so that none can look like another. The first byte differs from a path's.
        var key: [UInt8] = []
        for parameter in self.query.parameters {
            switch parameter.name {
            case "index", "wait", "stale", "consistent", "cached", "max_stale", "token": break
            default:
                if key.isEmpty {
                    key.reserveCapacity(self.target.utf8.count + 8)
                    key.append(part: self.path)
                }
                key.append(part: parameter.name.utf8)
                key.append(part: parameter.value.utf8)
                if parameter.name == "dc" {
                    // These decide whether addresses are translated.
                    let agent: ForwardingAgent = self.received.agent
                    key.append(!agent.isAgent ? 0 : !agent.translates ? 1 : agent.isLink ? 2 : 3)
                }
            }
        }
        return key.isEmpty ? self.path : key
    }
}

extension [UInt8] {
    /// - Parameter part: has at most 1,024 bytes.
    fileprivate mutating func append(part: some Collection<UInt8>) {
        self.append(UInt8(part.count >> 8))
        self.append(UInt8(part.count & 0xFF))
        self.append(contentsOf: part)
    }
}

extension HTTPAPI {
    /// Frees the bodies that nobody has asked for since the last call.
    public func removeUnusedAnswers() {
        self.answerCache.removeUnused()
        self.receivedBodies.removeUnused()
    }

    /// True if the answer is probably a cached body, which takes only microseconds.
    func isCached(_ request: APIRequest) -> Bool {
        request.method == .get && request.received.budget == nil && !request.query.has("stream")
            && request.cacheKey(for: .everybody).flatMap { self.answerCache.headerRules(of: $0) } != nil
    }

    /// The answer with a cached body. Nil if none is valid in this state, or if the client waits for a later one.
    func cachedAnswer(
        _ key: [UInt8], _ headerRules: AnswerCache.HeaderRules, _ request: APIRequest, _ options: ReadOptions,
        _ view: ReadView
    ) -> APIResponse? {
        let index = view.reading { headerRules.index($0) }
        guard index > options.index else { return nil }
        var mark: ReadHeaders = self.mark(headerRules, request, options, view, index)
        guard
            let found = self.answerCache.body(
                key, index: index, rowsHash: mark.rowsHash, self.outputs(for: headerRules))
        else { return nil }
        mark.isFiltered = found.isFiltered
        return APIResponse(cached: found.body, mark: mark)
    }

    private func outputs(for headerRules: AnswerCache.HeaderRules) -> AnswerCache.Outputs {
        AnswerCache.Outputs(
            version: headerRules.showsOutputs ? self.outputs?.version ?? 0 : 0, time: self.surroundings.now())
    }

    private func mark(
        _ headerRules: AnswerCache.HeaderRules, _ request: APIRequest, _ options: ReadOptions, _ view: ReadView,
        _ index: UInt64
    ) -> ReadHeaders {
        var mark: ReadHeaders =
            headerRules.isCatalog
            ? self.catalogMark(request, options, view, index: index) : ReadHeaders(view, index: index)
        mark.raiseIndex(to: self.rightsIndex(of: request))
        return mark
    }

    /// The response with these keys, which the caller may read. Large ones are encoded and compressed once for all their readers.
    func response(
        to request: APIRequest, with entries: [KVEntry], _ mark: ReadHeaders, _ make: () -> APIResponse
    ) -> APIResponse {
        let size: Int = entries.reduce(0) { $0 + $1.key.count + $1.value.count * 4 / 3 }
        guard size > 32 << 10, let target: [UInt8] = request.cacheKey(for: .everybody) else {
            return self.response(to: request, ofAtLeast: size, make)
        }
        var hasher = Hasher()
        for entry in entries {
            hasher.combine(entry.key)
            hasher.combine(entry.modifyIndex)
        }
        var rows: ReadHeaders = mark
        rows.rowsHash = UInt64(truncatingIfNeeded: hasher.finalize())
        // The first byte hides the body from the fast path, which does not look at the permissions for keys.
        let (key, outputs): ([UInt8], AnswerCache.Outputs) = ([UInt8.max - 2] + target, .init(version: 0, time: .start))
        if let found = self.answerCache.body(key, index: 0, rowsHash: rows.rowsHash, outputs) {
            return APIResponse(cached: found.body, mark: mark)
        }
        var response: APIResponse = self.response(to: request, ofAtLeast: size, make)
        guard response.status == 200, case .json = response.content else { return response }
        let rules = AnswerCache.HeaderRules(isCatalog: false, showsOutputs: false, index: { _ in 0 }, isPartial: true)
        response.cached = self.answerCache.store(
            response.body, as: key, index: 0, outputs, rules, mark: rows, began: request.began)
        return response
    }

    /// Like `read`, but with a cache for lists that are requested often.
    /// - Parameters:
    /// - isCatalog: false if the answer has no headers of the catalog (see `ReadHeaders`).
    /// - showsOutputs: true if the answer contains outputs of checks.
    /// - isSummary: true if even a short answer needs every row.
    /// - isForEachCaller: true to cache also for callers that don't see the whole catalog. `index` must hold for them, too.
    /// - index: returns the answer's index quickly. It must change with every change of the answer, except of outputs.
    public func readCached<Value: AccessFiltered>(
        _ request: APIRequest, isCatalog: Bool = true, showsOutputs: Bool = false, isSummary: Bool = false,
        isForEachCaller: Bool = false,
        index: @escaping @Sendable (Registry) -> UInt64,
        _ query: @escaping @Sendable (Registry) throws(APIError) -> Answer<Value>,
        _ reply: @escaping @Sendable (Value, ReadHeaders) throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        let isPartial: Bool = !request.caller.seesCatalog
        guard !isPartial || isForEachCaller, let key = request.cacheKey(for: request.caller) else {
            return try await withTaskExecutorPreference(self.executor(for: request)) {
                () async throws(APIError) -> APIResponse in
                try await self.read(request, isCatalog: isCatalog, query, reply)
            }
        }
        let options = try ReadOptions(request.query, self.settings)
        let headerRules = AnswerCache.HeaderRules(
            isCatalog: isCatalog, showsOutputs: showsOutputs, index: index, isPartial: isPartial)
        let write: @Sendable (Value, ReadHeaders) throws(APIError) -> APIResponse = { value, mark throws(APIError) in
            // The version is read before the body is written. So the body may contain newer outputs, but never older ones.
            let shown = self.outputs(for: headerRules)
            // Nothing has changed while the request waited.
            if let index = mark.rowsIndex ?? mark.index,
                let found = self.answerCache.body(key, index: index, rowsHash: mark.rowsHash, shown)
            {
                return APIResponse(cached: found.body, mark: mark)
            }
            var response = try reply(value, mark)
            if response.status == 200, case .json = response.content, let index = mark.rowsIndex ?? mark.index {
                response.cached = self.answerCache.store(
                    response.body, as: key, index: index, shown, headerRules, mark: mark, began: request.began)
            }
            return response
        }
        // With a filter, even a short answer may need to examine every row, too. Only `read` removes hidden rows.
        let examinesAll = isSummary || request.query.has("filter") || isPartial
        // If many requests wait for the same change, the first one writes the body and the others use it.
        let quick: QuickAnswer = { view in
            if let response = self.cachedAnswer(key, headerRules, request, options, view) { return response }
            guard self.answerCache.isSmall(key), !examinesAll, let answer = try? query(view.registry),
                answer.index > options.index
            else {
                return nil
            }
            return try? write(answer.value, self.mark(headerRules, request, options, view, answer.index))
        }
        if request.phase.isOnLoop {
            if examinesAll || !self.answerCache.isSmall(key) { return APIResponse(result: .needsTask) }
            return try await self.read(request, isCatalog: isCatalog, quick: quick, query, write)
        }
        // A request that waits must not keep this state, with all its rows.
        var first: ReadView? = try await self.firstView(request, options)
        if let response = first.flatMap({ self.cachedAnswer(key, headerRules, request, options, $0) }) {
            return response
        }
        return try await withTaskExecutorPreference(self.executor(for: request)) {
            () async throws(APIError) -> APIResponse in
            try await self.read(request, isCatalog: isCatalog, from: first.take(), quick: quick, query, write)
        }
    }
}
