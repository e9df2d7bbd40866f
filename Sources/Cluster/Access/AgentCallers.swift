import AccessPolicy
import Synchronization
import Units

/// Finds the rights of tokens on a client agent: it asks a server, and keeps the answer until the servers report a change
/// of tokens, policies or roles. `KnownCallers` decides; this class has the clock and the connection to the servers.
public final class AgentCallers: CallerDirectory {
    private let forwarder: any RequestForwarder
    private let settings: AccessSettings
    private let servers: ServersAccessMode
    public let slots: AccessTokenSlots
    public let uses: AccessUses?
    private let now: @Sendable () -> Instant
    /// Nanoseconds since 1970.
    private let clock: @Sendable () -> UInt64
    private let state: Mutex<KnownCallers>
    private let recovery: Caller
    /// Nil unless the down policy extends the rights that are known.
    private let stored: StoredCallers?

    /// The sleep of `nextChange`.
    private let sleep = Mutex<Task<Void, Never>?>(nil)

    private static let askingTime = Nanoseconds.seconds(3)
    private static let followingTime = Nanoseconds.seconds(60)

    /// - Parameters:
    ///   - node: the name of this node.
    ///   - servers: nil if what the servers say about access control need not outlast this value.
    package init(
        forwarder: any RequestForwarder, node: String, settings: AccessSettings, slots: AccessTokenSlots,
        uses: AccessUses? = nil, stored: StoredCallers? = nil, servers: ServersAccessMode? = nil,
        now: @escaping @Sendable () -> Instant = { SystemClock.now() }, clock: @escaping @Sendable () -> UInt64
    ) {
        self.forwarder = forwarder
        self.settings = settings
        self.servers = servers ?? .init(own: AccessMode(settings), stored: nil, hasServer: { true }, changed: { _ in })
        self.slots = slots
        self.uses = uses
        self.stored = [.extendCache, .asyncCache].contains(settings.downPolicy) ? stored : nil
        self.now = now
        self.clock = clock
        self.state = Mutex(KnownCallers(settings: settings))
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
        if let caller = self.known(token) { return caller }
        let secret = self.used(token)
        do throws(CallerFailure) {
            // The servers count unknown tokens. This node's own token does not count for its clients.
            return try await self.ask(about: secret, client: token.isEmpty ? "" : sender.address)
        } catch {
            switch error {
            case .refused: self.stored?.remove(secret)
            // A cancelled question says nothing about the servers.
            case .unreachable where Task.isCancelled: break
            case .unreachable: if let caller = self.stored?.caller(of: secret, at: self.clock()) { return caller }
            }
            throw error
        }
    }

    public func store(_ token: String) {
        let (secret, moment) = (self.used(token), self.moment)
        // Under the lock, so that rights are not stored after they were forgotten.
        self.state.withLock { state in
            guard let stored, let last = state.last(TokenMark(secret)) else { return }
            let age = min(moment.now.since(last.asked).rawValue, moment.wallTime)
            stored.add(last.caller, of: secret, confirmed: moment.wallTime - age)
        }
    }

    private func ask(about secret: String, client: String) async throws(CallerFailure) -> Caller {
        let (mark, began) = (TokenMark(secret), self.moment)
        let question: KnownCallers.Question
        switch try self.state.withLock({ state throws(CallerFailure) in try state.find(mark, at: began) }) {
        case .known(let caller): return caller
        case .ask(let asked): question = asked
        }
        let answer: Result<Caller, ClusterError>
        var proof: TokenProof?
        do throws(ClusterError) {
            let request = CallerQuestions.rights(of: secret, since: question.since, client: client)
            let reply = try await self.forwarder.forward(request, timeout: Self.askingTime)
            let caller = try CallerQuestions.caller(in: reply)
            proof = TokenProof(caller, secretHash: TokenProof.hash(ofSecret: secret))
            answer = .success(caller)
        } catch {
            // A client that goes away says nothing about the servers.
            if Task.isCancelled { throw .unreachable(error) }
            answer = .failure(error)
        }
        let moment = self.moment
        return try self.state.withLock { state throws(CallerFailure) in
            if case .success(let caller) = answer {
                self.stored?.update(
                    caller, of: secret, confirmed: began.wallTime, isNewest: question.epoch == state.epoch)
            }
            return try state.answered(question, answer, proof: proof, asked: began.now, at: moment)
        }
    }

    /// The token in the request, or the one for callers without a token.
    private func used(_ token: String) -> String { token.isEmpty ? self.slots.current.standard : token }

    public func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        let sleep = Task { _ = try? await Task.sleep(nanoseconds: timeout.rawValue) }
        self.sleep.withLock { $0 = sleep }
        if self.state.withLock({ $0.epoch }) != version { sleep.cancel() }
        await sleep.value
        return self.state.withLock { $0.epoch }
    }

    /// Follows the changes of tokens, policies and roles, so that a revoked token ends here as soon as on the servers.
    /// Runs until its task is cancelled.
    public func follow() async {
        let changes = AsyncStream.makeStream(of: UInt64.self, bufferingPolicy: .bufferingNewest(1))
        async let _ = self.forgetOutdated(after: changes.stream)
        var index: UInt64 = 0
        while !Task.isCancelled {
            let request = CallerQuestions.change(after: index, wait: Self.followingTime)
            let time = Self.followingTime + .seconds(15)
            let followed = try? await self.servers.follow(request, by: self.forwarder, timeout: time)
            // With another mode, all tokens have other rights.
            if followed?.hasChanged == true { index = 0 }
            guard let next = followed.flatMap({ CallerQuestions.index(in: $0.answer) }) else {
                do { try await Task.sleep(nanoseconds: 1_000_000_000) } catch { return }
                continue
            }
            if next != index {
                self.state.withLock { $0.changed(to: next) }
                self.sleep.withLock { $0 }?.cancel()
                changes.continuation.yield(next)
            }
            index = next
        }
    }

    /// A token may end while no client uses it here. Its old rights would count again when the servers are lost. So after
    /// each change, a server is asked about all tokens in memory and on the disk.
    private func forgetOutdated(after changes: AsyncStream<UInt64>) async {
        var checked: UInt64 = 0
        for await index in changes {
            // A lower index may belong to another history of the cluster.
            while await !self.forgetOutdated(since: index, rightAt: index > checked ? checked : 0, &checked) {
                do { try await Task.sleep(nanoseconds: 1_000_000_000) } catch { return }
            }
            // Many logins lead to one question.
            do { try await Task.sleep(nanoseconds: 100_000_000) } catch { return }
        }
    }

    /// - Parameter checked: set to `index` when a server has checked all tokens.
    /// - Returns: false if it must be tried again.
    private func forgetOutdated(since index: UInt64, rightAt: UInt64, _ checked: inout UInt64) async -> Bool {
        var rest = Array(Set(self.state.withLock { $0.proofs } + (self.stored?.proofs ?? [])))[...]
        while !rest.isEmpty {
            let some = Array(rest.prefix(TokenProof.mostInQuestion))
            rest = rest.dropFirst(some.count)
            let question = CallerQuestions.outdated(some, since: index, rightAt: rightAt)
            guard let answer = try? await self.forwarder.forward(question, timeout: Self.askingTime) else {
                return false
            }
            // The server has no access control, or an older version without this question.
            if [401, 404].contains(answer.status) { return true }
            guard answer.status == 200, let outdated = TokenProof.list([UInt8](answer.body)) else { return false }
            if outdated.isEmpty { continue }
            self.state.withLock { $0.forget(Set(outdated)) }
            self.stored?.forget(Set(outdated))
        }
        checked = index
        return true
    }
}
