import NIOCore
import NIOPosix
import Synchronization
import Threads
import Units

/// Resolves host names, without a cache. The system's function blocks while name servers do not answer, so each name gets a thread
/// for the time of its lookup. Simultaneous lookups of the same name share one call.
///
/// SwiftNIO's own resolver has one queue for each event loop. There, a name without an answer holds up all others.
public final class NameLookups: Sendable {
    public typealias Answer = Result<[SocketAddress], NameLookupError>
    /// Blocks. The port in the results is ignored.
    public typealias Function = @Sendable (_ host: String) -> Answer

    /// For the addresses of servers.
    public static let shared: NameLookups = .init(NameLookups.ask)
    /// For names that another cluster has chosen. Their name servers must not hold up the connections of this one.
    public static let foreign: NameLookups = .init(NameLookups.ask)
    /// For the targets of checks, and of other requests to the outside.
    public static let targets: NameLookups = .init(NameLookups.ask)

    /// Further names wait for a thread.
    public static let threadsMax: Int = 128
    private static let namesMax: Int = 16_384
    /// The largest number of callers that may wait for one name.
    private static let waitersMax: Int = 4096

    private struct State {
        var waiters: [String: [@Sendable (Answer) -> Void]] = [:]
        var queue: ArraySlice<String> = []
        var threads: Int = 0
    }

    private enum Admission {
        case refused
        case waits
        case needsThread
    }

    private let function: Function
    private let state: Mutex<State> = Mutex(State())

    public init(_ function: @escaping Function) { self.function = function }

    /// Calls `completion` exactly once, on any thread, after any length of time. `completion` must return quickly.
    func lookUp(_ host: String, completion: @escaping @Sendable (Answer) -> Void) {
        let admission: Admission = self.state.withLock { state in
            let count: Int = state.waiters[host]?.count ?? 0
            guard count == 0 ? state.waiters.count < Self.namesMax : count < Self.waitersMax else { return .refused }
            state.waiters[host, default: []].append(completion)
            if count > 0 { return .waits }
            state.queue.append(host)
            if state.threads == Self.threadsMax { return .waits }
            state.threads += 1
            return .needsThread
        }
        switch admission {
        case .refused: completion(.failure(NameLookupError(host: host, reason: "too many lookups wait, also for")))
        case .waits: return
        case .needsThread:
            if WorkerThread.detach({ self.drainQueue(with: self.function) }) == 0 { return }
            self.drainQueue { .failure(NameLookupError(host: $0, reason: "no thread can be started to look up")) }
        }
    }

    /// The caller counts as one of `threads`, until this returns.
    private func drainQueue(with function: (String) -> Answer) {
        while true {
            let next: String? = self.state.withLock { state in
                if state.queue.isEmpty { (state.threads, state.queue) = (state.threads - 1, []) }
                return state.queue.popFirst()
            }
            guard let host = next else { return }
            let answer: Answer = function(host)
            for completion in self.state.withLock({ $0.waiters.removeValue(forKey: host) }) ?? [] { completion(answer) }
        }
    }

    /// Nil when there is no answer in time or the task was cancelled.
    public func answer(_ host: String, within time: Nanoseconds) async -> Answer? {
        let waiting = Waiting()
        let deadline = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(
            in: .nanoseconds(Int64(clamping: time.rawValue))
        ) {
            waiting.finish(nil)
        }
        defer { deadline.cancel() }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                waiting.begin(continuation)
                self.lookUp(host) { waiting.finish($0) }
            }
        } onCancel: {
            waiting.finish(nil)
        }
    }

    /// Keeps the first result, even if it arrives before anybody waits for it.
    private final class Waiting: Sendable {
        private enum State: Sendable {
            case idle
            case waiting(CheckedContinuation<Answer?, Never>)
            case done
        }

        private let state = Mutex(State.idle)

        func begin(_ continuation: CheckedContinuation<Answer?, Never>) {
            let isLate = self.state.withLock { state in
                if case .done = state { return true }
                state = .waiting(continuation)
                return false
            }
            if isLate { continuation.resume(returning: nil) }
        }

        func finish(_ answer: Answer?) {
            let before = self.state.withLock { state in
                defer { state = .done }
                return state
            }
            if case .waiting(let continuation) = before { continuation.resume(returning: answer) }
        }
    }

    private static let ask: Function = { host in
        do throws(NameLookupError) { return .success(try SocketAddress.all(of: host)) } catch { return .failure(error) }
    }
}
