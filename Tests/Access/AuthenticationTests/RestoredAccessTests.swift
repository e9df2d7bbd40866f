import AccessPolicy
import Authentication
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

private struct Site {
    var registry = Registry()

    init(entries: UInt64 = 1) throws {
        self.registry.applyEmpty(at: LogIndex(entries), term: Term(1))
        try self.run { $0.setFeatureLevel.level = Registry.copiesLevel }
    }

    mutating func run(_ build: (inout LogCommand) -> Void) throws {
        var envelope = LogEnvelope()
        envelope.format = 1
        build(&envelope.command)
        let applied = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
        #expect(applied.result.ok)
    }

    mutating func put(_ document: Document) throws { try self.run { $0 = DocumentStore.putting(document) } }

    /// Replaces the auth method, and gives the new one a rule and a token with this id.
    mutating func replaceMethod(_ id: String) throws {
        try self.run { $0 = DocumentStore.deleting(AuthMethod.kind, "ci") }
        var (method, rule, token) = (AuthMethod(), BindingRule(), AccessToken())
        (method.id, method.name) = ("ci", "ci")
        try self.put(method.document)
        let index = self.registry.shownIndex
        (rule.id, rule.method, rule.methodIndex) = (id, "ci", index)
        (token.id, token.secretHash, token.method, token.methodIndex) = (id, id, "ci", index)
        try self.put(rule.document)
        try self.put(token.document)
    }

    /// The ids of the rules and login tokens that have an effect.
    var logins: [String] {
        let tokens = self.registry.accessTokens().value.filter { $0.method == "ci" }
        return self.registry.bindingRules().value.map(\.id) + tokens.map(\.id)
    }

    mutating func bootstrap(_ secret: String, _ secrets: TokenSecrets) throws {
        var token = AccessToken()
        token.id = secret
        try self.put(token.sealed(secret, secrets).document)
        try self.put(AccessBootstrap.document(by: secret))
    }

    /// New servers with this state. Released versions neither repair it nor name a floor.
    func restored(byRelease: Bool = false) throws -> Site {
        var new = try Site()
        let backup = byRelease ? self.registry : self.registry.withRelinkedLogins
        let rows = backup.encodedRows(.restorable)
        let floor: UInt64 = byRelease ? 0 : Registry.restoreFloor(above: backup.shownIndex, now: 0)
        try new.run { command in
            command.restoreBegin.totalBytes = UInt64(rows.count)
            command.restoreBegin.sha256 = .init(backup.hashes.restorable)
        }
        try new.run { $0.restoreChunk.data = .init(rows) }
        try new.run { $0.restoreCommit.indexFloor = floor }
        return new
    }
}

@Suite struct RestoredAccessTests {
    private let own = TokenSecrets(key: [UInt8](repeating: 1, count: 32))
    private let foreign = TokenSecrets(key: [UInt8](repeating: 2, count: 32))

    @Test(arguments: [0, 1, 2]) func onlyTheLoginsOfThePresentMethodComeBack(restoresByRelease: Int) throws {
        var site = try Site(entries: 1000)
        try site.replaceMethod("deleted")
        try site.replaceMethod("present")
        #expect(site.registry.withRelinkedLogins.hashes == site.registry.hashes)
        for _ in 0..<restoresByRelease {
            site = try site.restored(byRelease: true)
            #expect(site.logins.isEmpty)
        }
        site = try site.restored()
        #expect(site.logins == ["present", "present"])
    }

    @Test func aMethodThatWasReplacedAfterTheRestoreOfAReleaseInheritsNothing() throws {
        var site = try Site(entries: 1000)
        try site.replaceMethod("deleted")
        site = try site.restored(byRelease: true)
        try site.replaceMethod("present")
        site = try site.restored()
        #expect(site.logins == ["present", "present"])
    }

    @Test func theInitialTokenIsCreatedOnceAfterABackupWithAnotherKey() throws {
        var site = try Site()
        #expect(AccessBootstrap.needsInitialToken("initial", in: site.registry, self.own))
        try site.bootstrap("theirs", self.foreign)
        site = try site.restored()
        #expect(AccessBootstrap.needsInitialToken("initial", in: site.registry, self.own))
        try site.bootstrap("initial", self.own)
        try site.run { $0 = DocumentStore.deleting(AccessToken.kind, "initial") }
        #expect(!AccessBootstrap.needsInitialToken("initial", in: site.registry, self.own))
    }

    @Test func aDeletedInitialTokenDoesNotReturnWithAnOwnBackup() throws {
        var site = try Site()
        try site.bootstrap("initial", self.own)
        try site.bootstrap("next", self.own)
        try site.run { $0 = DocumentStore.deleting(AccessToken.kind, "initial") }
        site = try site.restored()
        #expect(!AccessBootstrap.needsInitialToken("initial", in: site.registry, self.own))
    }
}
