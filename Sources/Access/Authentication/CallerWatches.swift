import AccessPolicy
import ClusterAPI
import Synchronization
import Units

/// Tells requests that wait or stream when their token has ended or has other rights.
///
/// One task looks at each token once, however many requests use it: after each change of tokens, policies or roles, and
/// once a second for tokens that expire. It runs only while something is watched. A server with many watched tokens looks only
/// at those that may have changed.
public final class CallerWatches: Sendable {
    /// Decides whether a request may go on with other rights than it had.
    public typealias Accepts = @Sendable (Caller) -> Bool

    fileprivate struct Entry {
        /// The last rights with which the request could go on.
        var caller: Caller
        var accepts: Accepts
        var end: (@Sendable () -> Void)?
    }

    private struct State {
        /// The entries, by the token as the request has sent it. Entries that have ended are removed.
        var entries: [String: [UInt64: Entry]] = [:]
        var lastID: UInt64 = 0
        var isRunning = false
        /// The tokens that have got an entry, or lost their last, since the last look.
        var touched: Set<String> = []
    }

    private let callers: any CallerDirectory
    private let state = Mutex(State())

    private static let longestSleep = Nanoseconds.seconds(1)
    private static let shortestSleep = Nanoseconds.milliseconds(10)
    private static let mostQuestions = 16
    /// Up to this many tokens, a look at all is cheaper than finding the changes.
    private static let fewTokens: Int = 256

    public init(_ callers: any CallerDirectory) { self.callers = callers }

    /// The token is watched as long as the result exists. Without `accepts`, each change of its rights ends the watch.
    public func watch(
        _ token: String, of caller: Caller, accepts: @escaping Accepts = { _ in false }
    ) -> CallerWatch {
        let (id, wasRunning) = self.state.withLock { state in
            state.lastID += 1
            state.entries[token, default: [:]][state.lastID] = Entry(caller: caller, accepts: accepts)
            state.touched.insert(token)
            defer { state.isRunning = true }
            return (state.lastID, state.isRunning)
        }
        if !wasRunning { Task.detached { await self.run() } }
        return CallerWatch(watches: self, token: token, id: id)
    }

    private func run() async {
        var version: UInt64 = 0
        var watched: WatchedTokens?
        while true {
            version = await self.callers.nextChange(after: version, timeout: Self.longestSleep)
            let (count, touched): (Int, Set<String>) = self.state.withLock { state in
                state.isRunning = !state.entries.isEmpty
                state.entries.releaseSpareRoom()
                defer { state.touched = [] }
                return (state.entries.count, state.touched)
            }
            if count == 0 { return }
            let began = SystemClock.now()
            var due: Set<String>?
            if let server = self.callers as? ServerCallers, let view = server.cluster.currentView {
                if watched == nil, count > Self.fewTokens { watched = WatchedTokens() }
                due = watched?.takeDue(touched, in: view.registry, at: server.clock())
            } else {
                watched = nil
            }
            let tokens: [String] = self.state.withLock { state in
                due?.filter { state.entries[$0] != nil }.map { $0 } ?? Array(state.entries.keys)
            }
            var unknown: [String] = []
            for token in tokens {
                let caller: Caller? = self.callers.known(token)
                watched?.note(token, caller)
                if let caller { self.judge(token, caller) } else { unknown.append(token) }
            }
            // Each login is a change. Looking at many tokens may take a tenth of one processor.
            let rest = max(Self.shortestSleep, Nanoseconds(SystemClock.now().since(began).rawValue * 9))
            await self.ask(about: unknown)
            try? await Task.sleep(nanoseconds: rest.rawValue)
        }
    }

    private func ask(about tokens: [String]) async {
        await withTaskGroup(of: Void.self) { group in
            for (count, token) in tokens.enumerated() {
                if count >= Self.mostQuestions { await group.next() }
                group.addTask { self.judge(token, try? await self.callers.find(token)) }
            }
        }
    }

    /// - Parameters:
    ///   - caller: nil if the token has ended, or if its rights can't be known any longer.
    ///   - id: the only entry to look at; nil for all.
    private func judge(_ token: String, _ caller: Caller?, only id: UInt64? = nil) {
        let changed: [(key: UInt64, value: Entry)] = self.state.withLock { state in
            if let id { return state.entries[token]?[id].map { [(id, $0)] } ?? [] }
            return state.entries[token]?.lazy.filter { $0.value.caller !== caller }.map { $0 } ?? []
        }
        for (id, entry) in changed where !self.staysOpen(entry) {
            if let caller, caller.hasRights(of: entry.caller) || entry.accepts(caller) {
                self.state.withLock { $0.entries[token]?[id]?.caller = caller }
            } else {
                self.remove(token, id)?.end?()
            }
        }
    }

    /// A request at an open client agent goes on until its servers have access control, also while none can be asked.
    private func staysOpen(_ entry: Entry) -> Bool { entry.caller.isUnlimited && self.callers.modeOfServers == .off }

    fileprivate func look(at token: String, _ id: UInt64) async {
        if let entry = self.state.withLock({ $0.entries[token]?[id] }), self.staysOpen(entry) { return }
        self.judge(token, try? await self.callers.find(token), only: id)
    }

    fileprivate func contains(_ token: String, _ id: UInt64) -> Bool {
        self.state.withLock { $0.entries[token]?[id] != nil }
    }

    /// False if the entry has ended.
    fileprivate func set(_ end: (@Sendable () -> Void)?, of token: String, _ id: UInt64) -> Bool {
        self.state.withLock { ($0.entries[token]?[id]?.end = end) != nil }
    }

    fileprivate func remove(_ token: String, _ id: UInt64) -> Entry? {
        self.state.withLock { state in
            let entry = state.entries[token]?.removeValue(forKey: id)
            if state.entries[token]?.isEmpty == true {
                state.entries[token] = nil
                state.touched.insert(token)
            }
            return entry
        }
    }
}

/// The token of one request that waits or streams.
public final class CallerWatch: Sendable {
    private let watches: CallerWatches
    private let token: String
    private let id: UInt64

    fileprivate init(watches: CallerWatches, token: String, id: UInt64) {
        self.watches = watches
        self.token = token
        self.id = id
    }

    deinit { _ = self.watches.remove(self.token, self.id) }

    /// True once the request must not go on. It never becomes false again.
    public var hasEnded: Bool { !self.watches.contains(self.token, self.id) }

    /// Calls `end` once on any thread when the watch ends, or now if it has ended. It replaces an earlier one, and must not
    /// refer to the owner of this watch.
    public func whenEnded(_ end: (@Sendable () -> Void)?) {
        if !self.watches.set(end, of: self.token, self.id) { end?() }
    }

    /// Runs `work`, and cancels it when the watch ends.
    /// - Returns: nil if the watch has ended by the time that `work` returns. Nobody may see its result then.
    public func run<Value: Sendable>(_ work: @escaping @Sendable () async -> Value) async -> Value? {
        let child = ChildTask()
        // A child task stays on the caller's executor, and can be cancelled without the caller.
        async let result = child.run {
            self.whenEnded { child.cancel() }
            return await work()
        }
        let value = await result
        self.whenEnded(nil)
        // The work may have seen a state that is newer than the last look at the token.
        await self.watches.look(at: self.token, self.id)
        return self.hasEnded ? nil : value
    }
}

/// Lets any thread cancel a task, as long as it is within `run`.
/// Unchecked: `task` is used only under the lock, and is removed before the task ends.
private final class ChildTask: @unchecked Sendable {
    private let lock = Mutex(())
    private var task: UnsafeCurrentTask?

    func run<Value: Sendable>(_ work: @Sendable () async -> Value) async -> Value {
        await withUnsafeCurrentTask { task in
            self.task = task
            defer { self.lock.withLock { _ in self.task = nil } }
            return await work()
        }
    }

    /// Call this only after `work` has begun.
    func cancel() { self.lock.withLock { _ in self.task?.cancel() } }
}

extension Caller {
    /// True if both may do the same, even if their tokens differ.
    fileprivate func hasRights(of other: Caller) -> Bool {
        self === other
            || self.kind == other.kind && self.rights.defaultPolicy == other.rights.defaultPolicy
                && self.rights.parts.elementsEqual(other.rights.parts) { $0.rules == $1.rules }
                && self.far.count == other.far.count
                && self.far.allSatisfy { other.far[$0.key]?.hasRights(of: $0.value) ?? false }
    }
}
