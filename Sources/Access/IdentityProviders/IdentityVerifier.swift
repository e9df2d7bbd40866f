import AccessPolicy
import Certificates
import Cryptography
import JSON
import Logging
import Synchronization
import Units

/// Checks the credentials of logins: tokens that an identity provider has signed, service accounts of Kubernetes, and
/// people who log in with a browser (OpenID Connect).
///
/// Keys of providers are kept in memory, so a provider that is gone locks out nobody whose key is known: for a day.
public final class IdentityVerifier: IdentityProviders {
    private let sealer: Sealer
    private let surroundings: Surroundings
    private let queue: LoginQueue
    private let providers = Mutex<[String: Entry]>([:])
    /// By their PEM texts. OpenSSL also prepares an RSA key at its first use.
    private let keySets: Mutex<SizedCache<[String], KeySet>> = Mutex(SizedCache(limit: 1 << 20))

    /// What the verifier needs of the world outside. Tests replace it.
    public struct Surroundings: Sendable {
        /// Seconds since 1970.
        public var time: @Sendable () -> Double = { Double(UnixSeconds.now().rawValue) }
        /// A clock that never goes back.
        public var clock: @Sendable () -> Duration = { [start = ContinuousClock.now] in ContinuousClock.now - start }
        public var send: ProviderClient.Send
        public var renewal = Renewal.Settings()
        public var limits = LoginQueue.Limits()
        public var logger = Logger(label: "identity") { _ in SwiftLogNoOpLogHandler() }

        public init(send: @escaping ProviderClient.Send) { self.send = send }
    }

    private struct Entry {
        var address: ProviderAddress
        var provider: ProviderCache
        var lastUse: Duration
    }

    /// The most providers that are kept. The one that was not used for the longest time makes room for another.
    private static let most = 256

    /// - Parameter sealer: of the cluster, so that any server can end a login that another has begun.
    public convenience init(sealer: Sealer, logger: Logger) {
        let client = ProviderClient()
        var surroundings = Surroundings { request async throws(IdentityError) in try await client.send(request) }
        surroundings.logger = logger
        self.init(sealer: sealer, surroundings)
    }

    public init(sealer: Sealer, _ surroundings: Surroundings) {
        self.sealer = sealer
        self.surroundings = surroundings
        self.queue = LoginQueue(surroundings.limits, logger: surroundings.logger)
    }

    public func check(_ settings: AuthMethodSettings) throws(LoginFailure) {
        do throws(IdentityError) { try settings.checkReadable() } catch { throw error.failure }
    }

    // MARK: - Credentials

    public func identity(
        of credential: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity {
        do throws(IdentityError) {
            switch settings.kind {
            case .kubernetes:
                // Kubernetes checks the signature. This only keeps other texts away from it, and out of the queue.
                _ = try SignedToken(credential, accepting: TokenSignature.allCases)
                return try await self.queue.run(for: method) { () async throws(IdentityError) in
                    try await KubernetesReview(settings: settings, send: self.surroundings.send)
                        .identity(of: credential)
                }
            case .jwt:
                let claims = try await self.verified(credential, settings, method)
                return try settings.identity(from: claims)
            case .oidc: throw .settings("this auth method is for logins in a browser")
            }
        } catch {
            throw error.failure
        }
    }

    /// The claims of a token whose signature, times, issuer and audience are right.
    private func verified(
        _ credential: String, _ settings: AuthMethodSettings, _ method: String
    ) async throws(IdentityError) -> [String: JSONValue] {
        let token = try SignedToken(credential, accepting: settings.signatures)
        var issuer = settings.issuer
        if settings.keysURL.isEmpty, settings.discoveryURL.isEmpty {
            guard token.isSigned(by: try self.keys(pem: settings.publicKeys)) else { throw .unknownKey(renewal: nil) }
        } else {
            let facts = try await self.provider(settings, method).facts { token.isSigned(by: $0.keys) }
            if !facts.issuer.isEmpty { issuer = facts.issuer }
        }
        try settings.check(token.claims, now: self.surroundings.time(), issuer: issuer)
        return token.claims
    }

    private func keys(pem texts: [String]) throws(IdentityError) -> KeySet {
        if let known = self.keySets.withLock({ $0.value(for: texts) }) { return known }
        let keys: KeySet = try KeySet(pem: texts)
        let bytes: Int = texts.reduce(4096 * keys.keys.count) { $0 + $1.utf8.count }
        self.keySets.withLock { $0.store(keys, for: texts, bytes: bytes) }
        return keys
    }

    private func provider(_ settings: AuthMethodSettings, _ method: String) -> ProviderCache {
        let address = ProviderAddress(settings)
        let now = self.surroundings.clock()
        return self.providers.withLock { providers in
            if var known = providers[method], known.address == address {
                known.lastUse = now
                providers[method] = known
                return known.provider
            }
            if providers.count >= Self.most, providers[method] == nil,
                let oldest = providers.min(by: { $0.value.lastUse < $1.value.lastUse })
            {
                providers[oldest.key] = nil
            }
            let send = self.surroundings.send
            let provider = ProviderCache(
                self.surroundings.renewal, mostWaiting: self.surroundings.limits.waiting,
                clock: self.surroundings.clock,
                report: { [logger = self.surroundings.logger] in Self.log($0, method, logger) },
                load: { () async throws(IdentityError) in try await address.load(send) })
            providers[method] = Entry(address: address, provider: provider, lastUse: now)
            return provider
        }
    }

    private static func log(_ failure: IdentityError?, _ method: String, _ logger: Logger) {
        guard let failure else {
            return logger.info("the identity provider can be used again", metadata: ["method": "\(method)"])
        }
        logger.warning(
            "the identity provider can't be used; keys that are already known stay valid for a day",
            metadata: ["method": "\(method)", "reason": "\(failure.reason)"])
    }

    // MARK: - Browsers

    public func authorizationURL(
        for settings: AuthMethodSettings, method: String, redirectURL: String, clientNonce: String,
        meta: String
    ) async throws(LoginFailure) -> String {
        do throws(IdentityError) {
            let login = BrowserLogin(settings: settings, method: method, sealer: self.sealer)
            try login.checkRedirect(redirectURL)
            let facts = try await self.browserFacts(settings, method)
            return try login.authorizationURL(
                facts, redirectURL: redirectURL, clientNonce: clientNonce, meta: meta,
                now: self.surroundings.time())
        } catch {
            throw error.failure
        }
    }

    public func identity(
        code: String, state: String, clientNonce: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity {
        do throws(IdentityError) {
            guard !code.isEmpty else { throw .unknownLogin("OAuth code parameter not provided") }
            let login = BrowserLogin(settings: settings, method: method, sealer: self.sealer)
            let pending = try login.pending(state, clientNonce: clientNonce, now: self.surroundings.time())
            let facts = try await self.browserFacts(settings, method)
            let claims = try await self.queue.run(for: method) { () async throws(IdentityError) in
                let tokens = try await login.exchange(code, pending, facts, self.surroundings.send)
                let claims = try await self.verified(tokens.identity, settings, method)
                try login.check(claims, pending)
                return await login.completed(claims, tokens, facts, self.surroundings.send)
            }
            var identity = try settings.identity(from: claims)
            identity.meta = pending.meta
            return identity
        } catch {
            throw error.failure
        }
    }

    private func browserFacts(
        _ settings: AuthMethodSettings, _ method: String
    ) async throws(IdentityError) -> ProviderFacts {
        guard settings.kind == .oidc else { throw .settings("this auth method is not for logins in a browser") }
        let facts = try await self.provider(settings, method).facts { _ in true }
        guard !facts.authorizationURL.isEmpty else { throw .provider("it has no page for logins") }
        return facts
    }
}
