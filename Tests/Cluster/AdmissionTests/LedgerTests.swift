import Admission
import Certificates
import Protocol
import Registry
import Testing
import Units

@Suite struct LedgerTests {
    @Test func ofTwoNodesThatDecideByTheSameStateOnlyOneSpendsTheToken() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token(.init(isForOneUse: true)))
        let nodes = [agent("a", 1), agent("b", 2)]
        for step in try nodes.map({ try world.step($0, proof) }) {
            guard case .write(let document, let index) = step else {
                Issue.record("\(step) before the token is spent")
                return
            }
            try world.put(document, ifModifiedAt: index)
        }
        #expect(try world.join(nodes[1], proof).contains("node a has used it"))
        #expect(try world.join(nodes[0], proof) == "")
        #expect(world.ledger.tokens(now: .now()).tokens.map { $0.nodes.map(\.node) } == [["a"]])
    }

    @Test func onlyTheSameKeyNameAndIDMayAskAgain() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token(.init(isForOneUse: true)))
        for _ in 0..<2 { #expect(try world.join(agent("a", 1), proof) == "") }
        for other in [agent("a", 1, key: 2), agent("a", 2), agent("b", 1)] {
            #expect(try world.join(other, proof).contains("for one use"))
        }
    }

    @Test func aWrongNameDoesNotSpendTheToken() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token(.init(node: "web-1", isForOneUse: true)))
        #expect(try world.join(agent("web-10", 1), proof).contains("only for the node web-1"))
        #expect(try world.join(agent("WEB-1", 2), proof) == "")
    }

    @Test func aTokenForOneNameDoesNotBringTheIDOfAnotherNode() throws {
        var world = try World()
        try world.join(agent("db-1", 1), .token(try world.token()))
        try world.register("db-1", 1)
        let proof = Ledger.Proof.token(try world.token(.init(node: "web-7")))
        #expect(try world.join(agent("web-7", 1), proof).contains("node db-1 has this node's id"))
        #expect(try world.join(agent("renamed", 1), .token(try world.token())) == "")
    }

    @Test(arguments: [Registry.revocationKind, Registry.joinTokenKind])
    func aRecordThatCannotBeReadAdmitsNobody(kind: String) throws {
        var world = try World()
        let terms = try world.token(.init(isForOneUse: true))
        try world.put(Document(kind: kind, name: terms.id, body: Array("{".utf8)))
        #expect(try world.join(agent("a", 1), .token(terms)).contains("make a new one"))
    }

    @Test func revokingAllEndsOlderTokensAndThoseWithoutATime() throws {
        var world = try World()
        try world.put(Document(kind: Registry.revocationKind, name: "all/5000", body: Array(#"{"time":5000}"#.utf8)))
        var released = try world.token()
        released.id = String(repeating: "f", count: 32)
        for terms in [try world.token(madeAt: 5000), released] {
            #expect(try world.join(agent("a", 1), .token(terms)).contains("revoked together with all others"))
        }
        #expect(try world.join(agent("a", 1), .token(try world.token(madeAt: 5001))) == "")
    }

    @Test func aWriteThatWasUnderWayDoesNotBringANodeBack() throws {
        var world = try World()
        try world.register("a", 1)
        #expect(try world.shutOut("A").map(\.services) == [["web"]])
        try world.register("a", 1)
        #expect(world.registry.isRevoked(NodeID(1)) && world.registry.node(named: "a").value == nil)
        try world.register("a", 2)
        #expect(world.registry.node(named: "a").value?.id == NodeID(2).uuid)
    }

    @Test func aNameStandsForAllIDsThatHaveJoinedUnderIt() throws {
        var world = try World()
        for (name, id) in [("a", 1), ("a", 2), ("b", 3)] as [(String, UInt64)] {
            try world.join(agent(name, id), .jwt(fingerprint: "jwt-\(id)"))
        }
        try world.shutOut("a")
        #expect(world.registry.revokedNodes.map(\.id) == [NodeID(1), NodeID(2)])
        #expect(try world.join(agent("a", 4), .jwt(fingerprint: "jwt-2")).contains("get a new JWT"))
        #expect(try world.join(agent("a", 4), .jwt(fingerprint: "jwt-4")) == "")
    }

    @Test func aRegistrationWithTheIDOfAServerDoesNotExposeThatServer() throws {
        var world = try World()
        try world.register("a", 7)
        var server = PeerMember()
        (server.id, server.name) = (7, "s1")
        #expect(world.ledger.candidates(for: "a", servers: [server], at: 1, namesMax: 1).isEmpty)
    }

    @Test func aRestoreTakesNothingBack() throws {
        var world = try World()
        let (revoked, spent) = (try world.token(), try world.token(.init(isForOneUse: true)))
        try world.register("thief", 1)
        try world.register("honest", 2)
        var mistake = try #require(try world.shutOut("honest").first)
        let backup = world.registry
        mistake.isLifted = true
        try world.put(mistake.document)
        try world.shutOut("thief")
        try world.revoke(revoked.id)
        try world.join(agent("c", 3), .token(spent))

        try world.restore(backup)
        #expect(world.ledger.shutOuts.map(\.node) == ["thief"] && world.registry.revokedNodes.map(\.name) == ["thief"])
        #expect(world.registry.node(named: "thief").value == nil)
        #expect(try world.join(agent("d", 4), .token(revoked)).contains("was revoked"))
        #expect(try world.join(agent("d", 4), .token(spent)).contains("for one use"))
    }

    @Test(arguments: ["ours", "another"]) func newServersTakeTheRecordsOfTheirOwnCluster(_ cluster: String) throws {
        var (old, new) = (try World(), try World(cluster: cluster))
        let token = try old.token()
        try old.register("thief", 1)
        try old.shutOut("thief")
        try old.revoke(token.id)
        try new.restore(old.registry)
        #expect(new.registry.isRevoked(NodeID(1)) == (cluster == "ours"))
        #expect(try new.join(agent("a", 2), .token(token)).isEmpty == (cluster == "another"))
    }

    @Test func besideOlderServersJoinsAreRecordedButChangeNeitherJournalNorRestore() throws {
        var world = try World(level: 4)
        let backup = world.registry
        guard
            case .write(let document, _) = try world.step(agent("a", 1), .token(try world.token()))
        else {
            Issue.record("nothing is recorded")
            return
        }
        #expect(try world.put(document).changes.isEmpty)
        try world.restore(backup)
        #expect(world.registry.hashes.restorable == backup.hashes.restorable)
    }

    @Test func theOldestJoinsOfNodesThatAreGoneGiveWay() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token())
        for id in 1...5 as ClosedRange<UInt64> { try world.join(agent("n\(id)", id), proof) }
        try world.register("n1", 1)
        let surplus = world.ledger.surplus(of: Registry.joinKind, now: .now(), limit: 3)
        #expect(surplus.compactMap { Join($0)?.node.name } == ["n2", "n3"])
        #expect(surplus.filter { Join($0) == nil }.map(\.name) == [2, 3].map { "key/" + NodeID($0).uuid })
        #expect(world.ledger.surplus(of: Registry.joinTokenKind, now: .now(), limit: 0).isEmpty)
        #expect(world.ledger.surplus(of: Registry.joinTokenKind, now: UnixSeconds(.max), limit: 0).count == 1)
    }
}

@Suite struct LimitedTokenTests {
    private let secret = ClusterSecret.generate()

    @Test(arguments: NodeRole.allCases) func onlyATokenWithLimitsHasTheNewFormat(_ role: NodeRole) throws {
        let longest = String(repeating: "n", count: 128)
        for limits in [.none, .init(node: longest), .init(isForOneUse: true)] as [JoinToken.Limits] {
            let token = try JoinToken(role: role, secret: self.secret, limits: limits, madeAt: 1_800_000_000_123)
            #expect(token.text.hasPrefix("serai-\(role)-\(limits == .none ? 1 : 2)."))
            #expect(try JoinToken.parse(token.text) == token)
            #expect(JoinToken.timeOfMaking(inID: token.id) == 1_800_000_000_123)
        }
    }

    @Test func aJWTHasOneFingerprintWhateverItsSignatureIs() {
        let prints = ["a.b.c", "a.b.d\n", "a.x.c"].map { JoinJWT(datacenter: "dc1", jwt: Secret($0)).fingerprint }
        #expect(prints[0] == prints[1] && prints[0] != prints[2] && !JoinToken.isID(prints[0]))
    }
}
