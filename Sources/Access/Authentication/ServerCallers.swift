import AccessPolicy
import ClusterAPI
import Registry
import Synchronization
import Units

/// Finds the rights of tokens in a server's own state. A change of tokens, policies or roles counts from the moment when
/// this server has applied it.
public final class ServerCallers: CallerDirectory {
    private struct Entry {
        /// The newest change of access lists that this entry contains.
        var index: UInt64
        /// The newest change in it that may concern every token.
        var shared: UInt64
        /// The modify index of the token.
        var token: UInt64
        var caller: Caller

        init(_ caller: Caller, _ token: AccessToken, in registry: Registry) {
            self.index = registry.accessIndex
            self.shared = registry.sharedAccessIndex
            self.token = token.modifyIndex
            self.caller = caller
        }

        /// True if only other tokens have changed.
        func isSame(in registry: Registry) -> Bool {
            let token = registry.document(AccessToken.kind, namedExactly: self.caller.accessor).value
            return registry.sharedAccessIndex == self.shared && (token?.modifyIndex ?? 0) == self.token
        }
    }

    private struct State {
        var callers = RecentTable<TokenMark, Entry>(limit: 8_192)
        /// Parsed policies by their ids, each with its text. A backup may bring other rules with the same modify index.
        var policies = RecentTable<String, (text: String, rules: AccessRules)>(limit: 8_192)
        /// The newest change of access lists in the state with this applied index.
        var newest: (applied: LogIndex, index: UInt64) = (.zero, 0)

        /// The caller as the state in `view` describes it.
        mutating func caller(_ token: TokenMark, in view: ReadView) -> Caller? {
            let applied = view.registry.appliedIndex
            if self.newest.applied != applied { self.newest = (applied, view.registry.accessIndex) }
            guard var entry = self.callers[token] else { return nil }
            if entry.index == self.newest.index { return entry.caller }
            // Each login makes a token, and changes nothing for all others.
            guard entry.isSame(in: view.registry) else { return nil }
            entry.index = self.newest.index
            self.callers[token] = entry
            return entry.caller
        }
    }

    let cluster: any ServerAPI
    private let secrets: TokenSecrets
    public let settings: AccessSettings
    public let slots: AccessTokenSlots
    public let uses: AccessUses?
    /// The secret of the token that the leader creates first; "" if the configuration has none.
    private let firstSecret: Secret
    /// Waits for a token that Consul or the primary datacenter has, and that is not copied yet. Returns false if too many wait already.
    private let awaitCopy: @Sendable (_ secret: String) async -> Bool
    private let now: @Sendable () -> Instant
    /// Nanoseconds since 1970.
    let clock: @Sendable () -> UInt64
    private let state = Mutex(State())
    private let wrongTokens = Mutex(WrongTokens())
    public let logins: Mutex<LoginCounts> = Mutex(LoginCounts())
    private let recovery: Caller
    private static let mostLooks = 100
    private static let readTimeout = Nanoseconds.seconds(5)

    public init(
        cluster: any ServerAPI, settings: AccessSettings, slots: AccessTokenSlots, uses: AccessUses? = nil,
        firstSecret: Secret = "", now: @escaping @Sendable () -> Instant = { SystemClock.now() },
        clock: @escaping @Sendable () -> UInt64,
        awaitCopy: @escaping @Sendable (_ secret: String) async -> Bool = { _ in true }
    ) {
        self.awaitCopy = awaitCopy
        self.firstSecret = firstSecret
        self.cluster = cluster
        self.secrets = cluster.tokenSecrets
        self.settings = settings
        self.slots = slots
        self.uses = uses
        self.now = now
        self.recovery = .recovery(ofNode: cluster.identity.nodeName)
        self.clock = clock
    }

    public var isEnabled: Bool { self.settings.isEnabled }

    public func known(_ token: String) -> Caller? {
        if !self.settings.isEnabled { return .everybody }
        let secret = self.used(token)
        let mark = TokenMark(secret)
        if self.slots.isRecovery(mark) { return self.recovery }
        return self.cluster.currentView.flatMap { self.caller(secret, mark, in: $0) }
    }

    public func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller {
        do throws(CallerFailure) {
            return try await self.look(for: token)
        } catch .refused(.unknownToken) where self.wrongTokens.withLock({ $0.note(sender, at: self.now()) }) {
            throw .refused(.tooManyUnknownTokens)
        }
    }

    /// The clients that keep sending unknown tokens, with the number of their requests.
    public var refusedSenders: [(sender: TokenSender, count: Int)] {
        self.wrongTokens.withLock { $0.recent.all(at: self.now()) }
    }

    /// The auth methods that are near their `MaxTokens`. The count also lets go of the state that it has last seen.
    public func crowdedMethods(in registry: Registry) -> [CrowdedMethod] {
        let hasMethods: Bool = !registry.documents(AuthMethod.kind).value.isEmpty
        return self.logins.withLock { logins in
            if hasMethods { return logins.crowded(in: registry, at: self.clock()) }
            logins = LoginCounts()
            return []
        }
    }

    /// Forgets the rights of tokens that were deleted.
    public func forgetDeleted(in registry: Registry) {
        let index: UInt64 = registry.accessIndex
        // Requests need the lock, so the search runs on a copy.
        let deleted: Set<String> = Set(
            self.state.withLock { $0.callers }.values.lazy.filter { $0.index != index && $0.token != 0 }
                .map(\.caller.accessor).filter { registry.document(AccessToken.kind, namedExactly: $0).value == nil })
        if !deleted.isEmpty { self.state.withLock { $0.callers.removeAll { deleted.contains($0.caller.accessor) } } }
    }

    public func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        do {
            try await self.cluster.waitForChange(of: Registry.accessWatch, after: LogIndex(version), timeout: timeout)
        } catch {
            try? await Task.sleep(nanoseconds: timeout.rawValue)
        }
        return self.cluster.currentView?.registry.appliedIndex.rawValue ?? version
    }

    /// Returns the agent's proofs that are wrong in this state.
    /// - Parameter index: all were right after the change with this index; 0 if that is unknown.
    public func outdated(_ proofs: [TokenProof], rightAt index: UInt64, in view: ReadView) -> [TokenProof] {
        let registry = view.registry
        let isSharedSame = index > 0 && registry.sharedAccessIndex <= index
        return proofs.filter { proof in
            // After a login, every agent that follows all tokens asks about its own.
            if isSharedSame, let token = registry.document(AccessToken.kind, namedExactly: proof.accessor).value,
                token.modifyIndex <= index
            {
                return false
            }
            if index > 0, registry.lastAccessChange(ofToken: proof.accessor) <= index { return false }
            guard let token = registry.accessToken(proof.accessor).value,
                let secret = token.id == ReservedID.anonymous
                    ? "" : try? self.secrets.open(token.sealedSecret, accessor: token.id),
                let caller = self.caller(secret, TokenMark(secret), in: view)
            else { return true }
            return TokenProof(caller, secretHash: TokenProof.hash(ofSecret: secret)) != proof
        }
    }

    /// A token that this server does not know may be so new that only the leader has it. So the leader is asked before the
    /// request is refused, also while its sender is limited: others may use the same address.
    private func look(for token: String) async throws(CallerFailure) -> Caller {
        if let caller = self.known(token) { return caller }
        let view: ReadView
        do throws(ClusterError) {
            view = try await self.cluster.view(.default, timeout: Self.readTimeout)
        } catch {
            throw .unreachable(error)
        }
        let secret = self.used(token)
        if let caller = self.caller(secret, TokenMark(secret), in: view) { return caller }
        guard await self.awaitCopy(secret) else { throw .unreachable(.overloaded(leaderOnly: false)) }
        if let caller = self.known(token) { return caller }
        if await self.isCreated(token, after: view.registry), let caller = self.known(token) { return caller }
        if view.registry.documentIndex(AccessToken.kind) > 0 { throw .refused(.unknownToken) }
        throw .refused(.notBootstrapped)
    }

    /// Waits for the first token, because programs may use it before a new or restored cluster has created it.
    private func isCreated(_ token: String, after registry: Registry) async -> Bool {
        guard !self.firstSecret.isEmpty, TokenMark(token) == TokenMark(self.firstSecret.exposed),
            AccessBootstrap.needsInitialToken(token, in: registry, self.secrets)
        else { return false }
        for _ in 0..<Self.mostLooks {
            if self.known(token) != nil { return true }
            do { try await Task.sleep(nanoseconds: 25_000_000) } catch { return false }
        }
        return false
    }

    /// The token in the request, or the one for callers without a token.
    private func used(_ token: String) -> String { token.isEmpty ? self.slots.current.standard.exposed : token }

    private func caller(_ secret: String, _ mark: TokenMark, in view: ReadView) -> Caller? {
        let kept = self.state.withLock { $0.caller(mark, in: view) }
        guard let caller = kept ?? self.read(secret, mark, from: view.registry) else { return nil }
        return caller.isExpired(at: self.clock()) ? nil : caller
    }

    private func read(_ secret: String, _ mark: TokenMark, from registry: Registry) -> Caller? {
        let isAnonymous = secret.isEmpty || secret == AccessToken.anonymousSecret
        let stored =
            isAnonymous
            ? registry.anonymousAccessToken
            : registry.accessToken(withSecretHash: self.secrets.hash(secret, in: registry)).value
        guard let stored else { return nil }
        let rights = registry.accessRights(
            of: stored, in: self.cluster.identity.datacenter, defaultPolicy: self.settings.defaultPolicy,
            rules: { self.rules(of: $0) })
        let farRights: [String: AccessRights] = registry.accessRights(
            of: stored, outside: self.cluster.identity.datacenter, defaultPolicy: self.settings.defaultPolicy,
            rules: { self.rules(of: $0) })
        let caller = Caller(stored, rights: rights, farRights: farRights, rightsIndex: registry.rightsIndex(of: stored))
        let entry = Entry(caller, stored, in: registry)
        self.state.withLock { $0.callers[mark] = entry }
        return caller
    }

    private func rules(of policy: StoredAccessPolicy) -> AccessRules {
        let kept = self.state.withLock { $0.policies[policy.id] }
        if let kept, kept.text.utf8.elementsEqual(policy.rules.utf8) { return kept.rules }
        let rules = policy.parsedRules
        self.state.withLock { $0.policies[policy.id] = (policy.rules, rules) }
        return rules
    }
}
