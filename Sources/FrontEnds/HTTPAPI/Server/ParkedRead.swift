import Authentication
import ClusterAPI
import NIOCore
import Registry
import Threads
import Units

/// The state of a waiting blocking query.
struct BlockingWait: Sendable {
    /// The answer's index at the first attempt.
    var first: UInt64
    var began: Instant
    var deadline: Instant
    /// The applied index of the last state that was queried.
    var seen = LogIndex.zero
    /// What that query depends on.
    var watch: [WatchKey] = []

    init(first: UInt64, began: Instant, time: Nanoseconds) {
        (self.first, self.began, self.deadline) = (first, began, began + time)
    }
}

/// Returns an answer that takes only microseconds, from a state in which something has changed. Nil if that is impossible.
public typealias QuickAnswer = @Sendable (ReadView) -> APIResponse?

/// A blocking query that waits without a task. Its connection stores it and repeats the query after a change or a
/// timeout. Ten thousand waiting queries need only ten thousand of these objects, and they keep no state in memory.
final class ParkedRead: Sendable {
    enum Outcome: Sendable {
        case answer(APIResponse)
        /// The routes must process `request` again.
        case again
    }

    private let api: HTTPAPI
    private let server: any ServerAPI
    private let waiting: APIRequest
    private let slot: Quota.Reservation
    private let token: CallerWatch?
    private let pause: BlockingWait
    private let quick: QuickAnswer?
    /// The options of a read that has seen only this server's own state so far. Nil if it had a state that satisfies them.
    private let unconfirmed: ReadOptions?

    /// - Throws: 429 when too many requests are waiting.
    init(
        _ api: HTTPAPI, _ request: APIRequest, _ pause: BlockingWait, _ quick: QuickAnswer?,
        unconfirmed: ReadOptions? = nil
    ) throws(APIError) {
        let server = try api.server
        self.slot = try api.startWaiting(request, wasAdmitted: request.phase.wait != nil)
        self.api = api
        self.server = server
        var request = request.withoutBody
        request.phase = .resumed(pause)
        self.waiting = request
        self.token = api.watchToken(of: request)
        self.pause = pause
        self.quick = quick
        self.unconfirmed = unconfirmed
        api.settings.fastPathCounts?.note(.parkedRead)
    }

    /// The request for the routes. It waits no longer if its token has ended or has other rights.
    var request: APIRequest {
        var request = self.waiting
        if let token, token.hasEnded || !self.api.hasSameRights(request) {
            var expired: BlockingWait = self.pause
            expired.deadline = .start
            request.phase = .resumed(expired)
        }
        return request
    }

    /// Calls `reply` once on `loop`, and never before this function returns.
    func wait(on loop: any EventLoop, _ reply: @escaping @Sendable (Outcome) -> Void) {
        guard let options = self.unconfirmed else { return self.waitForChange(on: loop, reply) }
        // The next change here may be older than a write that was acknowledged before the request arrived. So the wait
        // begins when this server has caught up.
        self.api.view(options, of: self.server) { found in
            switch found {
            case .success: loop.run { self.waitForChange(on: loop, reply) }
            case .failure(let error): loop.execute { reply(self.outcome(.failure(error))) }
            }
        }
    }

    private func waitForChange(on loop: any EventLoop, _ reply: @escaping @Sendable (Outcome) -> Void) {
        let left = self.pause.deadline.since(self.api.surroundings.now())
        let end = self.server.waitForChange(of: self.pause.watch, after: self.pause.seen, timeout: left) { result in
            loop.execute { reply(self.outcome(result)) }
        }
        self.waiting.connection?.whenEnded(end)
        self.token?.whenEnded(end)
    }

    private func outcome(_ result: Result<Void, ClusterError>) -> Outcome {
        self.waiting.connection?.whenEnded(nil)
        self.token?.whenEnded(nil)
        if case .failure(let error) = result {
            let response = APIError(error).response
            self.api.note(self.waiting, response)
            return .answer(response)
        }
        guard let quick, self.token?.hasEnded != true, self.api.hasSameRights(self.waiting),
            self.waiting.connection?.ending == nil,
            let view = self.server.currentView,
            view.registry.appliedIndex > self.pause.seen, var response = quick(view)
        else { return .again }
        if self.waiting.acceptsGzip {
            if !response.isQuicklyCompressed { return .again }
            response = response.compressed
        }
        self.api.note(self.waiting, response)
        return .answer(response)
    }
}
