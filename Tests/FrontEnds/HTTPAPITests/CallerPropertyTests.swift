import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import Protocol
import Registry
import TestSupport
import Testing
import Units

/// A server remembers callers and parsed policies. Nobody may notice this.
@Suite struct CallerPropertyTests {
    private static let tokens = 5
    private static let policies = 4
    private static let names = ["a", "ab", "b", "ba", "c"]

    private static func id(_ number: Int) -> String { "10000000-0000-4000-8000-00000000000\(number)" }

    private let cluster = FakeCluster()

    /// Somebody writes or deletes a policy, a role or a token.
    private func change(_ random: inout SeededGenerator) {
        let grants = {
            var grants = AccessGrants()
            grants.policies = (0..<Self.policies).filter { _ in random.chance(40) }.map { Self.id($0) }
            return grants
        }()
        let number = random.below(Self.tokens)
        let command: LogCommand
        switch random.below(6) {
        case 0, 1, 2:
            var policy = StoredAccessPolicy()
            policy.id = Self.id(number % Self.policies)
            policy.name = "policy-\(number % Self.policies)"
            policy.rules = (0..<random.below(4)).map { _ in
                let (word, level) = (random.pick(["key", "key_prefix"]), random.pick(["read", "write", "deny"]))
                return "\(word) \"\(random.pick(Self.names))\" { policy = \"\(level)\" }\n"
            }.joined()
            command = DocumentStore.putting(policy.document)
        case 3:
            var role = AccessRole()
            role.id = Self.id(0)
            role.name = "role"
            role.grants = grants
            command = DocumentStore.putting(role.document)
        case 4:
            var token = AccessToken()
            token.id = Self.id(number)
            token.secretHash = self.cluster.tokenSecrets.hash("secret-\(number)")
            token.grants = grants
            token.roles = random.chance(30) ? [Self.id(0)] : []
            command = DocumentStore.putting(token.document)
        default:
            command = DocumentStore.deleting(random.pick([AccessToken.kind, StoredAccessPolicy.kind]), Self.id(number))
        }
        self.cluster.apply(command)
    }

    /// All questions that the rights permit. Nil without rights.
    private static func permitted(_ rights: AccessRights?) -> [AccessQuestion]? {
        rights.map { rights in
            let questions = self.names.flatMap { name in
                AccessAction.allCases.map { AccessQuestion($0, .key, .named(ByteKey(name))) }
            }
            return questions.filter { rights.permits($0) }
        }
    }

    @Test(
        "The rights of a token don't depend on which tokens were used before, nor on earlier rights",
        arguments: scaled(seeds: 1...20 as ClosedRange<UInt64>))
    func independence(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        let callers = ServerCallers(cluster: self.cluster, settings: settings, slots: AccessTokenSlots(), clock: { 0 })
        var allowed = 0
        for _ in 0..<60 {
            self.change(&random)
            for _ in 0..<4 {
                let secret = "secret-\(random.below(Self.tokens))"
                let registry = try #require(self.cluster.currentView).registry
                let stored = registry.accessToken(withSecretHash: self.cluster.tokenSecrets.hash(secret)).value
                let fresh = stored.map { registry.accessRights(of: $0, in: "dc1", defaultPolicy: .deny) }
                let known = Self.permitted(callers.known(secret)?.rights)
                #expect(known == Self.permitted(fresh), "\(secret) after entry \(registry.appliedIndex)")
                allowed += known?.count ?? 0
            }
        }
        #expect(allowed > 20, "the tokens may do something")
    }

    @Test("A backup of another cluster has other rules with the same id and index")
    func restoredPolicy() throws {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        let callers = ServerCallers(cluster: self.cluster, settings: settings, slots: AccessTokenSlots(), clock: { 0 })
        func store(policy number: Int, _ level: String, in cluster: FakeCluster) {
            var policy = StoredAccessPolicy()
            (policy.id, policy.name) = (Self.id(number), "policy-\(number)")
            policy.rules = "key \"a\" { policy = \"\(level)\" }"
            cluster.apply(DocumentStore.putting(policy.document))
        }
        var token = AccessToken()
        (token.id, token.secretHash) = (Self.id(1), self.cluster.tokenSecrets.hash("secret"))
        token.grants.policies = [Self.id(1)]
        let other = FakeCluster()
        for (cluster, level) in [(self.cluster, "write"), (other, "deny")] {
            store(policy: 1, level, in: cluster)
            cluster.apply(DocumentStore.putting(token.document))
        }
        store(policy: 2, "read", in: other)
        #expect(Self.permitted(callers.known("secret")?.rights)?.isEmpty == false)
        self.cluster.replace(try #require(other.currentView).registry)
        #expect(Self.permitted(callers.known("secret")?.rights) == [])
    }

    @Test("A new token is no reason to look again at those who are known")
    func otherTokens() throws {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        let callers = ServerCallers(cluster: self.cluster, settings: settings, slots: AccessTokenSlots(), clock: { 0 })
        func store(_ number: Int, _ description: String = "") {
            var token = AccessToken()
            (token.id, token.description) = (Self.id(number), description)
            token.secretHash = self.cluster.tokenSecrets.hash("secret-\(number)")
            self.cluster.apply(DocumentStore.putting(token.document))
        }
        store(1)
        let first = try #require(callers.known("secret-1"))
        store(2)
        #expect(callers.known("secret-1") === first)
        store(1, "changed")
        #expect(callers.known("secret-1") !== first)
        self.cluster.apply(DocumentStore.deleting(AccessToken.kind, Self.id(1)))
        #expect(callers.known("secret-1") == nil)
    }
}
