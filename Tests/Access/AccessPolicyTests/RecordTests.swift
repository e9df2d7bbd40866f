import AccessPolicy
import Registry
import Testing
import Units

@Suite struct RecordTests {
    private static let now: UInt64 = 1_000_000_000_000_000_000

    private func refusal(_ body: () throws(AccessRecordError) -> Void) -> String {
        do throws(AccessRecordError) { try body() } catch { return error.text }
        return "accepted"
    }

    private func creation(_ change: (inout AccessTokenDraft) -> Void, in registry: Registry = Registry()) -> String {
        var draft = AccessTokenDraft()
        change(&draft)
        return self.refusal { () throws(AccessRecordError) in
            _ = try draft.created(in: registry, secretHash: draft.secret.isEmpty ? "" : "h", at: Self.now)
        }
    }

    @Test("Tokens that Consul refuses are refused with its texts")
    func refusedTokens() throws {
        let prefix = "00000000-0000-0000-0000-0000000000"
        let cases: [(String, (inout AccessTokenDraft) -> Void)] = [
            ("accepted", { _ in }),
            ("ExpirationTime cannot be less than 1m0s in the future (was 30s)", { $0.timeToLive = .seconds(30) }),
            (
                "ExpirationTime cannot be more than 24h0m0s in the future (was 25h0m0s)",
                { $0.token.expirationTime = Self.now + 25 * 3600 * 1_000_000_000 }
            ),
            (
                "Token Expiration TTL and Expiration Time cannot both be set",
                {
                    $0.timeToLive = .seconds(90)
                    $0.token.expirationTime = Self.now + 90_000_000_000
                }
            ),
            ("No such ACL policy with name \"nope\"", { $0.policies = [AccessLink(name: "nope")] }),
            ("No such ACL policy with ID \"x\"", { $0.policies = [AccessLink(id: "x")] }),
            ("No such ACL role with name \"nope\"", { $0.roles = [AccessLink(name: "nope")] }),
            (
                "Service identity \"Web\" has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed",
                { $0.token.grants.services = [.init(name: "Web")] }
            ),
            (
                "Service identity is missing the service name field on this token",
                { $0.token.grants.services = [.init()] }
            ),
            (
                "Service identity \"web\" cannot specify a list of datacenters on a local token",
                {
                    $0.token.grants.services = [.init(name: "web", datacenters: ["dc1"])]
                    $0.token.isLocal = true
                }
            ),
            (
                "Node identity is missing the datacenter field on this token",
                { $0.token.grants.nodes = [.init(name: "n1")] }
            ),
            ("AuthMethod field is disallowed outside of login", { $0.token.method = "jwt" }),
            ("Invalid Token: AccessorID - not a valid UUID", { $0.token.id = "x" }),
            (
                "Invalid Token: SecretID - UUIDs with the prefix \"\(prefix)\" are reserved",
                { $0.secret = prefix + "07" }
            ),
            ("no such ACL templated policy with Name \"x\"", { $0.token.grants.templates = [.init(template: "x")] }),
            (
                "validation error for templated policy \"builtin/node\": the variable Name is required",
                { $0.token.grants.templates = [.init(template: "builtin/node")] }
            ),
        ]
        for (text, change) in cases { #expect(self.creation(change) == text) }
    }

    @Test("Ids and secrets that are in use can't be chosen")
    func usedIDs() throws {
        var shelf = Shelf()
        var token = AccessToken()
        token.id = Shelf.id(1)
        token.secretHash = "h"
        try shelf.store(token)
        let registry = shelf.registry
        #expect(
            self.creation({ $0.token.id = Shelf.id(1) }, in: registry) == "Invalid Token: AccessorID is already in use")
        #expect(self.creation({ $0.secret = Shelf.id(2) }, in: registry) == "Invalid Token: SecretID is already in use")
    }

    @Test("An update replaces the links and keeps what never changes")
    func update() throws {
        var shelf = Shelf()
        let policy = try shelf.policy(1, "p1", "")
        var old = AccessToken()
        old.id = Shelf.id(9)
        old.secretHash = "h"
        old.sealedSecret = "sealed"
        old.grants.services = [.init(name: "web")]
        old.expirationTime = 5
        let registry = shelf.registry
        var draft = AccessTokenDraft()
        draft.policies = [AccessLink(name: "P1"), AccessLink(id: policy)]
        let new = try draft.updated(old, in: registry, secretHash: "")
        #expect(new.grants.policies == [policy] && new.grants.services.isEmpty)
        #expect(new.expirationTime == 5 && new.sealedSecret == "sealed" && new.id == old.id)
        let refused = { (change: (inout AccessTokenDraft) -> Void) in
            var draft = AccessTokenDraft()
            change(&draft)
            return self.refusal { () throws(AccessRecordError) in
                _ = try draft.updated(old, in: registry, secretHash: "other")
            }
        }
        #expect(refused { $0.secret = "other" } == "Changing a token's SecretID is not permitted")
        #expect(refused { $0.token.isLocal = true } == "Cannot toggle local mode of \(old.id)")
        #expect(refused { $0.token.expirationTime = 6 } == "Cannot change expiration time of \(old.id)")
        #expect(refused { $0.token.method = "m" } == "Cannot change AuthMethod of \(old.id)")
    }

    @Test("Identities for one service are joined")
    func joinedIdentities() throws {
        var role = AccessRole()
        role.name = "r"
        role.grants.services = [
            .init(name: "a", datacenters: ["dc1"]), .init(name: "b", datacenters: ["dc1"]),
            .init(name: "a", datacenters: ["dc2"]), .init(name: "b"),
        ]
        try role.check()
        #expect(role.grants.services == [.init(name: "a", datacenters: ["dc1", "dc2"]), .init(name: "b")])
    }

    @Test("Invalid policies and roles are refused")
    func refusedPolicies() throws {
        let refused = { (name: String, rules: String) in
            var policy = StoredAccessPolicy()
            policy.name = name
            policy.rules = rules
            return self.refusal { () throws(AccessRecordError) in try policy.check(replacing: nil) }
        }
        let badName = "Invalid Policy: invalid Name. Only alphanumeric characters, '-' and '_' are allowed"
        #expect(refused("", "") == "Invalid Policy: no Name is set")
        for name in ["a b", "a/b/c", "/a", "builtin/x", String(repeating: "a", count: 129)] {
            #expect(refused(name, "") == badName)
        }
        #expect(refused("team/p-1_x", "acl = \"read\"") == "accepted")
        #expect(refused("p", "acl = \"reed\"").hasPrefix("Invalid acl policy:"))
        var role = AccessRole()
        #expect(self.refusal { () throws(AccessRecordError) in try role.check() } == "Invalid Role: no Name is set")
    }

    @Test("The policy global-management keeps its rules")
    func globalManagement() throws {
        let builtin = try #require(Registry().accessPolicy(named: "Global-Management").value)
        #expect(builtin.id == ReservedID.globalManagement)
        var changed = builtin
        changed.name = "root"
        changed.rules = "# all\n" + builtin.rules
        try changed.check(replacing: builtin)
        var shelf = Shelf()
        try shelf.store(changed)
        #expect(shelf.registry.accessPolicy(named: "global-management").value == nil)
        #expect(shelf.registry.accessPolicies().value.map(\.name) == ["root", "builtin/global-read-only"])
        changed.rules = ""
        #expect(
            self.refusal { () throws(AccessRecordError) in try changed.check(replacing: builtin) }
                == "Changing the Rules for the builtin global-management policy is not permitted")
    }

    @Test("The anonymous token exists before anybody writes it")
    func anonymousToken() throws {
        var shelf = Shelf()
        #expect(shelf.registry.accessTokens().value.map(\.id) == [ReservedID.anonymous])
        var token = shelf.registry.anonymousAccessToken
        token.secretHash = "h"
        token.grants.templates = [.init(template: "builtin/dns")]
        try shelf.store(token)
        #expect(shelf.registry.accessTokens().value.count == 1)
        #expect(shelf.registry.anonymousAccessToken.grants == token.grants)
        #expect(shelf.registry.accessToken(withSecretHash: "h").value?.id == token.id)
        // A lookup by hash must not find a token by its accessor.
        #expect(shelf.registry.accessToken(withSecretHash: token.id).value == nil)
    }
}

@Suite struct TokenRightsTests {
    private func rights(_ registry: Registry, _ token: AccessToken, in datacenter: String = "dc1") -> AccessRights {
        registry.accessRights(of: token, in: datacenter, defaultPolicy: .deny)
    }

    @Test("A token has the rights of its policies, roles, identities and templates")
    func sources() throws {
        var shelf = Shelf()
        let (first, second) = (
            try shelf.policy(1, "p1", "acl = \"read\""), try shelf.policy(2, "p2", "keyring = \"read\"")
        )
        let elsewhere = try shelf.policy(3, "p3", "operator = \"read\"", in: ["dc2"])
        var role = AccessRole()
        role.id = Shelf.id(4)
        role.name = "r"
        role.grants.policies = [second]
        role.grants.nodes = [.init(name: "n1", datacenter: "dc1"), .init(name: "n2", datacenter: "dc2")]
        try shelf.store(role)
        var token = AccessToken()
        token.grants.policies = [first, elsewhere, Shelf.id(99)]
        token.grants.services = [.init(name: "web")]
        token.grants.templates = [.init(template: "builtin/dns", datacenters: ["dc2"])]
        token.roles = [role.id, Shelf.id(98)]
        let rights = self.rights(shelf.registry, token)
        #expect(rights.permits(.read(.acl)) && rights.permits(.read(.keyring)) && !rights.permits(.read(.operator)))
        #expect(rights.permits(.write(.service, "web-sidecar-proxy")) && !rights.permits(.write(.service, "db")))
        #expect(rights.permits(.write(.node, "n1")) && !rights.permits(.write(.node, "n2")))
        #expect(!rights.permits(.read(.query, "q")) && !rights.permits(.read(.agent, "n1")))
        #expect(self.rights(shelf.registry, token, in: "dc2").permits(.read(.query, "q")))
        let found = rights.explain(.read(.keyring)).deciding
        #expect(found.map(\.source) == [AccessSource(name: "p2", role: "r")])
    }

    @Test("The policy global-management permits everything")
    func management() {
        var token = AccessToken()
        token.grants.policies = [ReservedID.globalManagement]
        let rights = self.rights(Registry(), token)
        for resource in AccessResource.allCases {
            #expect(rights.permits(.init(.write, resource, resource.isSingle ? .single : .all)))
        }
    }

    @Test("The rights of a token do not depend on which tokens were resolved before")
    func independence() throws {
        var shelf = Shelf()
        let shared = try shelf.policy(1, "shared", "key \"a\" { policy = \"read\" }")
        let more = try shelf.policy(2, "more", "key \"a\" { policy = \"write\" }")
        let less = try shelf.policy(3, "less", "key \"a\" { policy = \"deny\" }")
        let registry = shelf.registry
        let expected: [(policies: [String], level: Int)] = [([shared, more], 2), ([shared, less], 0), ([shared], 1)]
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2, 1, 0, 2]] {
            // As a server does that keeps the parsed rules.
            var kept: [String: AccessRules] = [:]
            for place in order {
                var token = AccessToken()
                token.grants.policies = expected[place].policies
                let rights = registry.accessRights(of: token, in: "dc1", defaultPolicy: .deny) { policy in
                    let rules = kept[policy.id] ?? policy.parsedRules
                    kept[policy.id] = rules
                    return rules
                }
                let level = (rights.permits(.read(.key, "a")) ? 1 : 0) + (rights.permits(.write(.key, "a")) ? 1 : 0)
                #expect(level == expected[place].level)
            }
        }
    }
}
