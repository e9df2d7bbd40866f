import AccessPolicy
import Authentication
import ClusterAPI
import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Replication
import TestSupport
import Testing
import Units

/// One datacenter's state machine.
private struct Site {
    var state = Registry()
    var term: UInt64 = 1
    let secrets: TokenSecrets

    init(key: UInt8) throws {
        self.secrets = TokenSecrets(key: Array(repeating: key, count: 32))
        var command = LogCommand()
        command.setFeatureLevel.level = Registry.linksLevel
        try self.run(command)
    }

    @discardableResult mutating func run(_ command: LogCommand) throws -> LogResult {
        var envelope = LogEnvelope()
        (envelope.format, envelope.command) = (1, command)
        return try self.state.apply(envelope, at: self.state.appliedIndex.advanced(by: 1), term: Term(self.term)).result
    }

    @discardableResult mutating func put(_ kind: String, _ name: String, _ body: String, alias: String = "") throws
        -> LogResult
    {
        try self.run(DocumentStore.putting(Document(kind: kind, name: name, alias: alias, body: Array(body.utf8))))
    }

    @discardableResult mutating func token(
        _ id: String, isLocal: Bool = false, text: String = "", isLogin: Bool = false
    ) throws -> LogResult {
        var token = AccessToken()
        (token.id, token.isLocal, token.description) = (id, isLocal, text)
        if isLogin, let method = self.state.document(AuthMethod.kind, "m").value {
            (token.method, token.methodIndex) = ("m", method.createIndex)
        }
        return try self.run(DocumentStore.putting(token.sealed("secret of \(id)", self.secrets).document))
    }

    mutating func restore(_ backup: Registry) throws {
        let bytes = backup.encodedRows(.restorable)
        var (begin, chunk, commit) = (LogCommand(), LogCommand(), LogCommand())
        (begin.restoreBegin.id, chunk.restoreChunk.id, commit.restoreCommit.id) = (1, 1, 1)
        (begin.restoreBegin.totalBytes, begin.restoreBegin.sha256) = (
            UInt64(bytes.count), Data(backup.hashes.restorable)
        )
        chunk.restoreChunk.data = Data(bytes)
        for command in [begin, chunk, commit] { #expect(try self.run(command).ok) }
    }

    mutating func follow(_ phase: CopyPosition.Phase) throws {
        try self.run(DocumentStore.sharing(CopyPosition(primary: "dc1", phase).commands()))
    }

    /// The shared records as users see them. Tokens are found by their secrets.
    var shown: [String] {
        let tokens = self.state.accessTokens().value.filter { !$0.isLocal && !$0.sealedSecret.isEmpty }.map { token in
            let secret = (try? self.secrets.open(token.sealedSecret, accessor: token.id)) ?? ""
            let found = self.state.accessToken(withSecretHash: self.secrets.hash(secret)).value
            return "\(token.id) \(secret) \(found?.description ?? "not found")"
        }
        return tokens
            + ["acl-policy", "service-intentions"].flatMap { self.state.documents($0).value }.map {
                "\($0.name) \($0.alias) \(String(decoding: $0.body, as: UTF8.self))"
            }
    }
}

private struct Pair {
    var primary: Site
    var secondary: Site
    var source = CopySource(pageBytes: 600)
    var lineages: UInt64 = 0
    var sentRecords = 0

    init(_ phase: CopyPosition.Phase = .joining, own: (inout Site) throws -> Void = { _ in }) throws {
        (self.primary, self.secondary) = try (Site(key: 1), Site(key: 2))
        try own(&self.secondary)
        try self.secondary.follow(phase)
    }

    var phase: CopyPosition.Phase? { CopyPosition(in: self.secondary.state)?.phase }

    /// Stages a transfer, and returns its last command.
    mutating func prepare(change: (inout CopyPage) -> Void = { _ in }) throws -> LogCommand? {
        if self.primary.state.lineage.value == nil {
            self.lineages += 1
            try self.primary.run(DocumentStore.putting(Lineage(id: self.lineages).document))
        }
        let before = try #require(CopyPosition(in: self.secondary.state))
        var request = CopyRequest(
            before.phase == .following ? .changes : .whole, base: before.point, hasAccessControl: true)
        var plan = CopyPlan(for: self.secondary.state, self.secondary.secrets)
        repeat {
            var page = try self.source.page(for: request, in: self.primary.state, self.primary.secrets, id: 1)
            change(&page)
            self.sentRecords += page.records.count
            try plan.add(page)
            request.next = page.next
        } while request.next != nil
        guard let after = plan.position else { return nil }
        let pieces = after.phase == .held ? [] : plan.pieces(bytes: 700)
        let staged = try pieces.dropLast().enumerated().map {
            try self.secondary.run(plan.staging($1, number: $0)).index
        }
        return try plan.completion(with: pieces.last ?? [], staged: staged, at: after)
    }

    mutating func copy() throws { if let command = try self.prepare() { try self.secondary.run(command) } }
}

struct CopyTests {
    /// The model is the list of the writes that each side has in its past. No clock runs, so it can't tell pasts apart.
    @Test(arguments: scaled(seeds: UInt64(1)...100)) func theCopyIsAStateOfThePrimaryAndNeverGoesBack(seed: UInt64)
        throws
    {
        var random = SeededGenerator(seed: seed)
        var pair = try Pair { try $0.token("own", isLocal: true) }
        var (past, copied): ([Int], [Int]) = ([], [])
        var (images, backups) = ([(pair.primary, past)], [pair.secondary.state])
        var late: [LogCommand] = []
        var (copies, mayHold) = (0, false)
        for step in 0..<300 {
            let (before, there, name) = (pair.secondary.shown, pair.primary.shown, "n\(random.below(8))")
            var wanted = before
            switch random.below(40) {
            case 0..<8:
                try pair.primary.token(
                    name, isLocal: name == "n0", text: #""isLocal":true \#(step)"#, isLogin: random.chance(30))
            case 8..<12: try pair.primary.put("acl-policy", name, #"{"future":\#(step)}"#, alias: "a\(random.below(8))")
            case 12..<14: try pair.primary.put("service-intentions", name, #"{"Sources":\#(step)}"#)
            case 14..<19: try pair.primary.run(DocumentStore.deleting(random.pick(["acl-token", "acl-policy"]), name))
            case 19: try pair.primary.put(AuthMethod.kind, "m", "{}")
            case 20: try pair.primary.run(DocumentStore.deleting(AuthMethod.kind, "m"))
            case 21, 22: (pair.primary.term, pair.source) = (pair.primary.term + 1, CopySource(pageBytes: 600))
            case 23: (images, backups) = (images + [(pair.primary, past)], backups + [pair.secondary.state])
            case 24:
                (pair.primary, past) = random.pick(images)
                (pair.primary.term, pair.source, mayHold) = (pair.primary.term + 1, CopySource(pageBytes: 600), true)
                try pair.primary.put("event", "start", "\(step)")
                continue
            case 25:
                try pair.primary.restore(random.pick(images).0.state)
                (past, mayHold) = ([-step], true)
            case 26: try pair.secondary.restore(random.pick(backups))
            case 27:
                #expect(try !pair.secondary.token(name).ok)
                try pair.secondary.run(DocumentStore.deleting("acl-policy", name))
            case 28: _ = try pair.prepare()
            case 29: for command in late { try pair.secondary.run(command) }
            default:
                if pair.phase == .held, random.chance(50) {
                    try pair.secondary.follow(.replacing)
                    (copied, mayHold) = ([], false)
                }
                if let command = try pair.prepare() {
                    try pair.secondary.run(command)
                    late.append(command)
                    #expect(pair.secondary.state.documents(Registry.copyPageKind).value.isEmpty)
                }
                try #require(pair.phase == .held ? mayHold : past.starts(with: copied))
                if pair.phase == .following { (wanted, copied, copies, mayHold) = (there, past, copies + 1, false) }
            }
            if pair.primary.shown != there { past.append(step) }
            try #require(pair.secondary.shown == wanted, "step \(step)")
        }
        #expect(copies > 20 && pair.secondary.state.accessToken("own").value != nil)
        #expect(try Registry(encodedRows: pair.secondary.state.encodedRows()).hashes == pair.secondary.state.hashes)
    }

    @Test(arguments: ["deleted", "method deleted", "created again", "restored away"])
    func aPreviewNamesTheTokensThatWereRevokedHere(fate: String) throws {
        var (here, there) = try (Site(key: 1), Site(key: 2))
        try here.put(Registry.linksKind, Registry.presentLinks, "{}")
        try here.put(AuthMethod.kind, "m", "{}")
        let backup = here.state
        for name in ["a", "kept"] { try here.token(name, isLogin: name == "a" && fate == "method deleted") }
        let ended = try #require(here.state.document(AccessToken.kind, namedExactly: "a").value)
        switch fate {
        case "method deleted": try here.run(DocumentStore.deleting(AuthMethod.kind, "m"))
        case "restored away": try here.restore(backup)
        default:
            for command in RevocationTable.commands(for: [ended], in: here.state) { try here.run(command) }
            try here.run(DocumentStore.deleting(AccessToken.kind, "a"))
            var older = backup
            RevocationTable.carry(from: here.state, into: &older)
            try here.restore(older)
        }

        for name in ["kept", "new"] { try there.token(name) }
        var token = AccessToken()
        (token.id, token.createTime) = ("a", fate == "created again" ? 7 : 0)
        try there.run(DocumentStore.putting(token.sealed("secret of a", there.secrets).document))
        try there.run(DocumentStore.putting(Lineage(id: 1).document))
        var (source, plan) = (CopySource(), CopyPlan(for: here.state, here.secrets))
        let request = CopyRequest(.preview, base: nil, hasAccessControl: true)
        try plan.add(source.page(for: request, in: there.state, there.secrets, id: 1))
        #expect(plan.preview(of: "dc2").revoked == (fate.hasSuffix("deleted") ? ["a"] : nil))
    }

    @Test func theCopyThatDeletesATokenRecordsThat() throws {
        var pair = try Pair()
        try pair.secondary.put(Registry.linksKind, Registry.presentLinks, "{}")
        try pair.primary.token("a")
        try pair.copy()
        try pair.primary.run(DocumentStore.deleting(AccessToken.kind, "a"))
        try pair.copy()
        #expect(RevocationTable.all(in: pair.secondary.state).map(\.name) == ["a"])
    }

    @Test func aChangeCostsOneRecordAndALocalTokenNone() throws {
        var pair = try Pair()
        for number in 0..<200 { try pair.primary.token("t\(number)") }
        try pair.copy()
        try pair.primary.token("local", isLocal: true)
        #expect(try pair.prepare() == nil)
        try pair.primary.token("one more")
        try pair.copy()
        #expect(pair.sentRecords == 201)
    }

    @Test(arguments: [CopyPosition.Phase.joining, .replacing]) func ownRecordsGiveWayOnlyWithConsent(
        phase: CopyPosition.Phase
    ) throws {
        var pair = try Pair(phase) { try $0.token("own") }
        try pair.copy()
        #expect(pair.secondary.shown.isEmpty == (phase == .replacing))
        #expect((pair.phase == .held) == (phase == .joining))
    }

    @Test func aPrimaryCanWriteNothingButSharedRecordsThatThisVersionObeys() throws {
        let changes: [(inout CopyPage) -> Void] = [
            { $0.level += 1 }, { $0.records[0].key.kind = Registry.linksKind },
            { $0.records[0].body = #"{"isLocal":true}"# },
            { ($0.records[0].key.kind, $0.records[0].key.name) = ("connect-ca", "state") },
        ]
        for change in changes {
            var pair = try Pair()
            try pair.primary.token("t")
            #expect(throws: ClusterError.self) { try pair.prepare(change: change) }
        }
    }

    @Test func aPreviewNamesTheIntentionsThatAnEntryLoses() throws {
        var pair = try Pair(.replacing) {
            try $0.put("service-intentions", "db", #"{"Sources":[{"Name":"a","Action":"deny"}]}"#)
        }
        try pair.primary.put("service-intentions", "db", #"{"Sources":[{"Name":"b","Action":"allow"}]}"#)
        var plan = CopyPlan(for: pair.secondary.state, pair.secondary.secrets)
        _ = try pair.prepare { try? plan.add($0) }
        #expect(plan.preview(of: "dc1").changed.first == ["service-intentions/db, loses a (deny), gains b (allow)"])
    }

    @Test func allConfigEntriesAreSharedButTheExports() {
        #expect(ConfigEntry.Kind.allCases.filter { !Registry.sharedKinds.contains($0.rawValue) } == [.exportedServices])
        #expect(
            [AccessToken.kind, AccessRole.kind, StoredAccessPolicy.kind, AccessBootstrap.kind].allSatisfy(
                Registry.sharedKinds.contains))
    }
}
