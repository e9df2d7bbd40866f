import AccessPolicy
import ClusterAPI
import Protocol
import Synchronization
import Units

/// Finds the rights of tokens on a client agent: it asks a server, and keeps the answer until the servers report a change
/// of tokens, policies or roles. `KnownCallers` decides; this class has the clock and the connection to the servers.
public final class AgentCallers: CallerDirectory {
    private let forwarder: any RequestForwarder
    private let servers: ServersAccessMode
    public let slots: AccessTokenSlots
    public let uses: AccessUses?
    private let now: @Sendable () -> Instant
    /// Nanoseconds since 1970.
    private let clock: @Sendable () -> UInt64
    private let state: Mutex<KnownCallers>
    private let recovery: Caller
    private let storeNotice: AsyncStream<Void>.Continuation
    /// This stream has an element when `stored` must be written again.
    public let storeChanges: AsyncStream<Void>
    private let checkNotice: AsyncStream<Void>.Continuation
    private let checks: AsyncStream<Void>
    /// The wait for the next change at a server.
    private let following: Mutex<Task<Int, Never>?> = Mutex(nil)

    /// All who wait in `catchUp` share one question.
    private let catchingUp: Mutex<Task<Void, Never>?> = Mutex(nil)

    /// True while the configuration names a token that does not exist. Each new token may be that one.
    private let lacksOwnToken: Atomic<Bool> = Atomic(false)

    /// The questions of waiting requests that began before the servers counted as away, by number.
    private let asking: Mutex<[UInt64: Task<Result<Caller, ClusterError>, Never>]> = Mutex([:])

    /// The sleep of `nextChange`.
    private let sleep = Mutex<Task<Void, Never>?>(nil)

    private static let followingTime = Nanoseconds.seconds(300)
    /// A server reads each token that a wait names. After so many in a second, the waits of that second are for all tokens.
    private static let mostNamed: Int = 8_192

    /// - Parameters:
    ///   - node: the name of this node.
    ///   - servers: nil if what the servers say about access control need not outlast this value.
    public init(
        forwarder: any RequestForwarder, node: String, settings: AccessSettings, slots: AccessTokenSlots,
        uses: AccessUses? = nil, stored: StoredCallers? = nil, servers: ServersAccessMode? = nil,
        now: @escaping @Sendable () -> Instant = { SystemClock.now() }, clock: @escaping @Sendable () -> UInt64
    ) {
        self.forwarder = forwarder
        self.servers = servers ?? .init(own: AccessMode(settings), stored: nil, hasServer: { true }, changed: { _ in })
        self.slots = slots
        self.uses = uses
        (self.storeChanges, self.storeNotice) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        (self.checks, self.checkNotice) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        self.now = now
        self.clock = clock
        self.state = Mutex(KnownCallers(settings: settings, stored: stored))
        self.recovery = .recovery(ofNode: node)
    }

    public var isEnabled: Bool { self.servers.isEnabled }
    public var modeOfServers: AccessMode? { self.servers.mode }
    public var awaitsFirstServer: Bool { self.servers.awaitsFirstServer }

    private var moment: KnownCallers.Moment { .init(self.now(), wallTime: self.clock()) }

    public func known(_ token: String) -> Caller? {
        if self.servers.isOpen { return .everybody }
        let mark = TokenMark(self.used(token))
        if self.slots.isRecovery(mark) { return self.recovery }
        let moment = self.moment
        return self.state.withLock { $0.known(mark, at: moment) }
    }

    public func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
        try await self.find(token, from: sender, awaitsReturn: true)
    }

    public func findSoon(_ token: String) async throws(CallerFailure) -> Caller {
        try await self.find(token, from: .unknown, awaitsReturn: false)
    }

    /// - Parameter awaitsReturn: true to give servers that are away some time to return, if nothing else can answer.
    private func find(
        _ token: String, from sender: TokenSender, awaitsReturn: Bool
    ) async throws(CallerFailure) -> Caller {
        if let caller = self.known(token) { return caller }
        let secret = self.used(token)
        // The servers count unknown tokens. This node's own token does not count for its clients.
        let client: String = token.isEmpty ? "" : sender.address
        let (finding, wasAway): (KnownCallers.Finding, Bool) = try self.change { state, moment throws(CallerFailure) in
            (try state.find(secret, at: moment), state.isAway)
        }
        switch finding {
        case .known(let caller, nil): return caller
        case .known(let caller, let question?):
            self.refresh(question, about: secret, client: client)
            return caller
        case .ask(let question) where wasAway && !awaitsReturn:
            self.state.withLock { $0.abandon(question) }
            throw .unreachable(.noServers)
        case .ask(let question):
            let task: Task<Result<Caller, ClusterError>, Never> = Task {
                await self.ask(question, about: secret, client: client)
            }
            if !wasAway {
                self.asking.withLock { $0[question.number] = task }
                if self.state.withLock({ $0.isAway }) { task.cancel() }
            }
            let answer: Result<Caller, ClusterError> = await withTaskCancellationHandler {
                await task.value
            } onCancel: {
                task.cancel()
            }
            self.asking.withLock { $0[question.number] = nil }
            // A client that goes away says nothing about the servers.
            if case .failure(let error) = answer, Task.isCancelled {
                self.state.withLock { $0.abandon(question) }
                throw .unreachable(error)
            }
            // The servers count as away now, so known rights may answer.
            if case .failure = answer, task.isCancelled {
                self.state.withLock { $0.abandon(question) }
                return try await self.find(token, from: sender, awaitsReturn: awaitsReturn)
            }
            let (caller, again): (Caller, KnownCallers.Question?) = try self.change {
                state, moment throws(CallerFailure) in
                (try state.answered(question, answer, at: moment), state.repetition(of: question, at: moment))
            }
            if let again { self.refresh(again, about: secret, client: client) }
            return caller
        }
    }

    private func refresh(_ question: KnownCallers.Question, about secret: String, client: String) {
        Task.detached {
            let answer: Result<Caller, ClusterError> = await self.ask(question, about: secret, client: client)
            self.change { $0.refreshed(question, answer, at: $1) }
        }
    }

    public func store(_ token: String) {
        let secret: String = self.used(token)
        self.change { $0.prefer(secret, at: $1) }
    }

    public func handle(_ event: LinkEvent) {
        if case .using = event { self.servers.noteNewServer() }
        self.change { state, moment in
            state.handle(event)
            // The check renews the precedence of the agent's own tokens.
            if case .renewed = event, state.tidy(at: moment) { self.checkNotice.yield() }
        }
        if event == .away { for task in self.asking.withLock({ Array($0.values) }) { task.cancel() } }
    }

    /// See `KnownCallers.noteChange(at:)`.
    public func noteChange(at index: UInt64) { self.state.withLock { $0.noteChange(at: index) } }

    public var isBehindViews: Bool { self.state.withLock { $0.isBehindViews } }

    public var knownThrough: UInt64 { self.state.withLock { $0.knownThrough } }

    public func catchUp() async {
        // A question that is under way may be older than the caller's rows.
        for _ in 0..<2 where self.isBehindViews {
            let question: Task<Void, Never>? = self.catchingUp.withLock { task in
                if task == nil { task = Task.detached { await self.askAboutShownChange() } }
                return task
            }
            await question?.value
        }
    }

    private func askAboutShownChange() async {
        if let inquiry = self.state.withLock({ $0.nextCatchUp() }) {
            let answer: PeerHTTPResponse? = try? await self.forwarder.forward(
                inquiry.request, timeout: KnownCallers.askingTime)
            self.change { state, _ in state.caughtUp(inquiry, answer) }
        }
        self.catchingUp.withLock { $0 = nil }
    }

    /// Nil unless the down policy extends the rights that are known.
    public var stored: StoredCallers? { self.state.withLock { $0.stored } }

    /// Ends `storeChanges`, after the element that it may still have.
    public func finishStoring() { self.storeNotice.finish() }

    /// Calls the value, and tells those who wait for its changes.
    private func change<Value: Sendable, Failure: Error>(
        _ body: (inout KnownCallers, KnownCallers.Moment) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let moment: KnownCallers.Moment = self.moment
        var endsWait: Bool = false
        defer { if endsWait { self.following.withLock { $0 }?.cancel() } }
        return try self.state.withLock { state throws(Failure) in
            let (epoch, version): (UInt64, UInt64?) = (state.epoch, state.stored?.version)
            defer {
                endsWait = state.needsNewWait
                if state.stored?.version != version { self.storeNotice.yield() }
                if state.epoch != epoch {
                    self.sleep.withLock { $0 }?.cancel()
                    self.checkNotice.yield()
                }
            }
            return try body(&state, moment)
        }
    }

    private func ask(
        _ question: KnownCallers.Question, about secret: String, client: String, repeats: Int = 3
    ) async -> Result<Caller, ClusterError> {
        let request: PeerHTTPRequest = CallerQuestions.rights(of: secret, since: question.since, client: client)
        do throws(ClusterError) {
            let reply: PeerHTTPResponse = try await self.forwarder.forward(request, timeout: KnownCallers.askingTime)
            return .success(try CallerQuestions.caller(in: reply))
        } catch .refused(let kind, let text) {
            return .failure(.refused(kind, text))
        } catch {
            if repeats > 0, !Task.isCancelled, self.state.withLock({ $0.awaitsOtherServer }) {
                return await self.ask(question, about: secret, client: client, repeats: repeats - 1)
            }
            return .failure(error)
        }
    }

    /// The token in the request, or the one for callers without a token.
    private func used(_ token: String) -> String { token.isEmpty ? self.slots.current.standard.exposed : token }

    public func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        let sleep = Task { _ = try? await Task.sleep(nanoseconds: timeout.rawValue) }
        self.sleep.withLock { $0 = sleep }
        if self.state.withLock({ $0.epoch }) != version { sleep.cancel() }
        await sleep.value
        return self.state.withLock { $0.epoch }
    }

    /// Follows the changes of tokens, policies and roles, so that a revoked token ends here as soon as on the servers.
    /// Runs until its task is cancelled.
    /// - Parameter ownTokens: their rights are stored even if nobody uses them. An outage may come before their first use.
    public func follow(ownTokens: @escaping @Sendable () -> Set<String> = { [] }) async {
        async let _ = self.checkTokens(ownTokens)
        var (began, count, named): (Instant, Int, Int) = (self.now(), 0, 0)
        while !Task.isCancelled {
            if self.now().since(began) > .seconds(1) { (began, count, named) = (self.now(), 0, 0) }
            count += 1
            let isBusy: Bool = named > Self.mostNamed
            // Each new token ends the wait. While they come faster than the server's answers, no change would be heard.
            if count > 16 {
                named += await self.awaitChange(for: .seconds(1), ofAll: isBusy)
                continue
            }
            // Under the lock, so that a new history either comes before the question or cancels it.
            let task: Task<Int, Never> = self.following.withLock { following in
                let task: Task<Int, Never> = Task {
                    await self.awaitChange(for: isBusy ? .seconds(1) : Self.followingTime, ofAll: isBusy)
                }
                following = task
                return task
            }
            named += await withTaskCancellationHandler {
                await task.value
            } onCancel: {
                task.cancel()
            }
        }
    }

    /// - Returns: the number of tokens that the wait has named.
    private func awaitChange(for wait: Nanoseconds, ofAll: Bool) async -> Int {
        let ofAll: Bool = ofAll || self.lacksOwnToken.load(ordering: .relaxed)
        let inquiry: KnownCallers.Inquiry = self.state.withLock {
            $0.nextChange(wait: wait, ofAll: ofAll)
        }
        let time: Nanoseconds = wait + .seconds(15)
        if let (answer, isNewMode) = try? await self.servers.follow(inquiry.request, by: self.forwarder, timeout: time),
            self.change({ state, _ in state.heard(inquiry, answer, isNewMode: isNewMode) })
        {
            self.checkNotice.yield()
            // A wait that still names a deleted token would end with each login of anybody. The check removes it.
            for _ in 0..<25 where self.state.withLock({ $0.isChecking }) {
                try? await Task.sleep(nanoseconds: 10_000_000)
            }
            return inquiry.named
        }
        self.state.withLock { $0.notHeard() }
        try? await Task.sleep(nanoseconds: 1_000_000_000)
        return inquiry.named
    }

    private func checkTokens(_ ownTokens: @Sendable () -> Set<String>) async {
        for await _ in self.checks {
            while let inquiry = self.state.withLock({ $0.nextCheck() }) {
                if let answer = try? await self.forwarder.forward(inquiry.request, timeout: KnownCallers.askingTime),
                    self.change({ state, _ in state.checked(inquiry, answer) })
                {
                    continue
                }
                do { try await Task.sleep(nanoseconds: 1_000_000_000) } catch { return }
            }
            var isLacking: Bool = false
            for token in ownTokens() where await !self.keep(token) { isLacking = true }
            if self.lacksOwnToken.exchange(isLacking, ordering: .relaxed) != isLacking {
                self.following.withLock { $0 }?.cancel()
            }
            // Many logins lead to one question.
            do { try await Task.sleep(nanoseconds: 100_000_000) } catch { return }
        }
    }

    /// - Returns: false if no server knows the token.
    private func keep(_ token: String) async -> Bool {
        let (hash, now): (String, UInt64) = (TokenProof.hash(ofSecret: self.used(token)), self.clock())
        guard self.isEnabled, let isKept = self.state.withLock({ $0.stored?.keeps(hash, at: now) }) else { return true }
        if !isKept, (try? await self.findSoon(token)) == nil { return false }
        self.store(token)
        return true
    }
}
