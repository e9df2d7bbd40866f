import ClusterAPI
import Fairness
import NIOCore
import NIOPosix
import Synchronization
import Threads
import Units

// Work that grows with its input runs in the lane of its caller, within a budget, and only while its client waits for it.
extension HTTPAPI {
    /// For work that takes too long for an event loop.
    func executor(for request: APIRequest) -> any TaskExecutor { self.surroundings.executor ?? request.lane }

    /// Waits for the caller's turn, and then answers.
    /// - Parameter encode: runs in the same turn.
    func respondInTurn<Encoded: Sendable>(
        to request: APIRequest, _ encode: @Sendable (APIResponse) async -> Encoded
    ) async -> Encoded {
        if request.lane.isFull { return await encode(self.refusal(of: request.lane, by: .processor).response) }
        return await withTaskExecutorPreference(self.stay(of: request) ?? self.executor(for: request)) {
            do throws(APIError) { try self.checkStillWanted(request) } catch { return await encode(error.response) }
            return await encode(self.reserving(await self.respond(to: request), of: request))
        }
    }

    /// Nil unless the request is small, and is on an event loop. A new token is not small, because its policies must be compiled.
    func stay(of request: APIRequest) -> (any TaskExecutor)? {
        guard let route = request.route, self.isSmall(request, route), self.surroundings.executor == nil,
            let loop = MultiThreadedEventLoopGroup.currentEventLoop, self.callers.known(request.token) != nil,
            RequestPlan(self.facts(of: request, route)) == .handler
        else { return nil }
        return LoopStay(request.lane, on: loop)
    }

    /// A list that must be written again moves to the lane by itself. An agent's list is never compressed.
    private func isSmall(_ request: APIRequest, _ route: Route) -> Bool {
        if request.body.readableBytes > 4096 { return false }
        guard route.traits.contains(.small) else {
            return request.isFromAgent && !request.query.has("index") && self.isCached(request)
        }
        return request.query.parameters.allSatisfy { Self.smallParameters.contains($0.name) }
    }

    /// These parameters add no work.
    private static let smallParameters: [String] = [
        "token", "dc", "stale", "consistent", "pretty", "note", "ns", "partition",
    ]

    /// Call this after a wait for a turn, while the request has changed nothing.
    func checkStillWanted(_ request: APIRequest) throws(APIError) {
        if Task.isCancelled, !request.mayChange { throw .clientGone }
        if request.lane.isOverdue { throw self.refusal(of: request.lane, by: .processor) }
    }
}

/// The work that the `?filter` of one request may do. A stopped filter gives wrong results. So `APIResponse.json` asks for `failure`,
/// and no handler has to.
final class FilterBudget: Sendable {
    private let api: HTTPAPI
    private let lane: Lane
    private let steps: Atomic<Int> = Atomic(0)
    private let isStopped: Atomic<Bool> = Atomic(false)
    private let patterns: Mutex<Quota.Reservation?> = Mutex(nil)
    private let stint: Mutex<Stint?> = Mutex(nil)
    private let reason: Mutex<APIError?> = Mutex(nil)

    init(_ api: HTTPAPI, _ lane: Lane) { (self.api, self.lane) = (api, lane) }

    var fresh: FilterBudget { FilterBudget(self.api, self.lane) }

    var failure: APIError? { self.reason.withLock { $0 } }

    /// A waiting request keeps its compiled patterns, so those count as its bytes.
    func begin(patternSize: Int) {
        self.renew()
        guard patternSize > 64, self.patterns.withLock({ $0 == nil }) else { return }
        let reserved: Quota.Reservation? = self.api.settings.requestBytes.reserve(
            48 * patternSize, for: self.lane.account.owner)
        self.patterns.withLock { $0 = reserved }
        if reserved == nil { _ = self.stop(self.api.refusal(of: self.lane, by: .requestBytes)) }
    }

    /// Each evaluation of a blocking query has the whole budget.
    func renew() { self.steps.store(0, ordering: .relaxed) }

    func spend(_ more: Int) -> Bool {
        if self.isStopped.load(ordering: .relaxed) { return false }
        let (before, after): (Int, Int) = self.steps.add(more, ordering: .relaxed)
        let limit: Int = self.api.settings.maximumFilterSteps
        if after > limit {
            return self.stop(
                APIError(400, "?filter needs more than \(limit) steps: use a simpler pattern, or ask for fewer rows"))
        }
        if before >> 16 == after >> 16 { return true }
        if Task.isCancelled { return self.stop(.clientGone) }
        if before >> 18 != after >> 18 {
            // The stint of an earlier evaluation may be from another thread.
            if before >> 18 > 0 { self.stint.withLock { $0 }?.end(in: self.lane) }
            self.stint.withLock { $0 = Stint() }
        }
        return before >> 16 > 0 || !self.lane.isOverdue || self.stop(self.api.refusal(of: self.lane, by: .processor))
    }

    private func stop(_ error: APIError) -> Bool {
        self.reason.withLock { $0 = error }
        self.isStopped.store(true, ordering: .relaxed)
        return false
    }
}
