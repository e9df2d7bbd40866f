import Admission
import Certificates
import ClusterAPI
import Protocol
import Registry
import TestSupport
import Testing
import Units

extension World {
    /// - Parameter health: that of its agent. Nil for a node without one.
    static func registration(_ name: String, id: String, service: String = "", health: String? = "passing")
        -> LogCommand
    {
        var command = LogCommand()
        (command.register.node.name, command.register.node.id, command.register.node.address) = (name, id, "10.0.0.1")
        if !service.isEmpty { command.register.service.name = service }
        if let health {
            var check = LogCheck()
            (check.id, check.name, check.status) = (Registry.agentCheckID, "agent", health)
            command.register.checks = [check]
        }
        return command
    }

    mutating func write(_ command: LogCommand) throws { try self.run { $0 = command } }

    /// Writes as a server would for the holder of this certificate.
    mutating func write(_ command: LogCommand, by node: Claim) throws {
        guard self.ledger.refusal(of: node.key, for: try node.identity) == nil,
            OwnNodeRule.mayUseName(node.name, id: node.id, for: command, in: self.registry)
        else { return }
        try self.run(from: node.id) { $0 = command }
    }

    /// The id of the node, and its services.
    func rows(_ name: String) -> [String] {
        (self.registry.node(named: name).value.map { [$0.id] } ?? []) + self.registry.services(onNode: name).map(\.name)
    }
}

/// Honest nodes of each origin, and strangers who have every kind of proof.
private struct Trial {
    var world: World
    var random: SeededGenerator
    /// The rows of the nodes that must stay as they are.
    var kept: [String: [String]] = [:]
    var agents: [Claim] = []
    /// The certificates that strangers have got.
    var admitted: [Claim] = []
    var proofs: [Ledger.Proof] = []
    var uses: [String: [Claim]] = [:]
    var names = ["free", "late", "server", "hand", "hand-id", "hand-check"]
    var ids = [NodeID(50), NodeID(51), NodeID(90), NodeID(91)]

    init(seed: UInt64) throws {
        (self.world, self.random) = (try World(), SeededGenerator(seed: seed))
        self.world.servers = [NodeID(90): "server"]
        try self.world.write(World.registration("hand", id: "", service: "own", health: nil))
        try self.world.write(World.registration("hand-id", id: NodeID(91).uuid, service: "own", health: nil))
        try self.world.write(World.registration("hand-check", id: "", service: "own"))
        let byJWT = Claim(name: "by-jwt", id: Claim.keys[2].nodeID, key: Claim.keys[2])
        self.agents = [agent("by-token", 1, key: 1), byJWT, agent("released", 3, key: 3), agent("away", 4, key: 4)]
        try self.world.join(self.agents[0], .token(try self.world.token()))
        try self.world.join(byJWT, .jwt(fingerprint: "jwt-own"))
        try self.world.put(NodeBinding(id: NodeID(3), name: "released", key: Claim.keys[3]).document)
        for one in self.agents {
            try self.world.write(World.registration(one.name, id: one.id.uuid, service: "own"), by: one)
        }
        self.names += self.agents.map(\.name)
        self.ids += self.agents.map(\.id)
        for name in self.names.dropFirst(3) { self.kept[name] = self.world.rows(name) }
        let limits: [JoinToken.Limits] = [
            .none, .init(isForOneUse: true), .init(node: self.random.pick(self.names)),
            .init(node: self.random.pick(self.names), isForOneUse: true),
        ]
        self.proofs = try limits.map { .token(try self.world.token($0)) } + [.jwt(fingerprint: "jwt-other")]
    }

    mutating func claim() throws {
        let (proof, key) = (self.random.pick(self.proofs), Claim.keys[6 + self.random.below(3)])
        var node = Claim(name: self.random.pick(self.names), id: self.random.pick(self.ids), key: key)
        if self.random.chance(40) { node.id = NodeID(UInt64(60 + self.random.below(10))) }
        if self.random.chance(30), let earlier = self.admitted.last(where: { $0.key == key }) { node.id = earlier.id }
        if self.random.chance(20) { node.name = node.name.uppercased() }
        if case .jwt = proof { node.id = key.nodeID }
        guard try self.world.join(node, proof).isEmpty else { return }
        let name = node.name.lowercased()
        #expect(!["server", "hand", "hand-id", "hand-check"].contains(name))
        #expect(![NodeID(90), NodeID(91)].contains(node.id))
        // Nothing is left of an unbound agent once another one has replaced it.
        #expect(!self.agents.contains { $0.id == node.id && ($0.name != "away" || self.kept["away"] != nil) })
        #expect(self.admitted.allSatisfy { $0.id != node.id || $0.key == key })
        self.admitted.append(node)
        self.uses[proof.id, default: []].append(node)
        guard case .token(let terms) = proof else { return #expect(self.kept[name] == nil) }
        #expect(terms.node ?? name == name)
        if terms.isForOneUse {
            #expect(self.uses[proof.id, default: []].allSatisfy { $0.key == key && $0.id == node.id })
        }
        let listed = self.world.ledger.tokens(withPrefix: terms.id, now: .now()).tokens.flatMap(\.nodes)
        #expect(listed.map(\.id) == self.uses[proof.id]?.map(\.id.uuid))
    }

    mutating func write() throws {
        guard let node = self.admitted.randomElement(using: &self.random) else { return }
        var (removal, batch) = (LogCommand(), LogCommand())
        removal.deregister.node = node.name
        (removal.deregister.serviceID, removal.deregister.checkID) = self.random.pick([
            ("", ""), ("own", ""), ("", "serfHealth"), ("", "SERFHEALTH"),
        ])
        let id = self.random.chance(80) ? node.id.uuid : ""
        var registration = World.registration(node.name, id: id, service: "strange")
        registration.register.skipNodeUpdate = self.random.chance(20)
        batch.batch.commands = [removal, registration].shuffled(using: &self.random)
        try self.world.write(self.random.pick([removal, registration, registration, batch]), by: node)
    }

    mutating func fail() throws {
        let one = self.random.pick(self.agents)
        guard self.kept.removeValue(forKey: one.name) != nil else { return }
        try self.world.write(World.registration(one.name, id: one.id.uuid, health: "critical"))
    }

    /// Strangers may have a certificate for this name already.
    mutating func registerByHand() throws {
        guard self.world.rows("late").isEmpty else { return }
        let (id, health) = (self.random.pick(["", NodeID(92).uuid]), self.random.pick([nil, "critical"]))
        try self.world.write(World.registration("late", id: id, service: "own", health: id.isEmpty ? health : nil))
        self.kept["late"] = self.world.rows("late")
    }

    func check() {
        for (name, rows) in self.kept { #expect(self.world.rows(name) == rows) }
        // The services of its node decide which keys an agent gets.
        for node in self.admitted where self.world.rows(node.name).first == node.id.uuid {
            #expect(!self.world.rows(node.name).contains("own"))
        }
    }
}

@Suite struct ClaimTests {
    @Test(arguments: scaled(seeds: 0..<4 as Range<UInt64>)) func noStrangerGetsOrChangesANodeThatLives(batch: UInt64)
        throws
    {
        var (admissions, takeovers) = (0, 0)
        for seed in batch * 25..<batch * 25 + 25 {
            var trial = try Trial(seed: seed)
            for _ in 0..<100 {
                switch trial.random.below(20) {
                case 0: try trial.fail()
                case 1: try trial.registerByHand()
                case 2...10: try trial.claim()
                default: try trial.write()
                }
                trial.check()
            }
            admissions += trial.admitted.count
            takeovers += trial.agents.count { trial.world.rows($0.name).contains("strange") }
        }
        #expect(admissions > 50 && takeovers > 0)
    }

    @Test func ofTwoKeysThatDecideByTheSameStateOnlyOneGetsTheID() throws {
        var world = try World()
        let (proof, nodes) = (Ledger.Proof.jwt(fingerprint: "jwt-1"), [agent("a", 1, key: 1), agent("a", 1, key: 2)])
        for case .write(let document, let index) in try nodes.map({ try world.step($0, proof) }) {
            try world.put(document, ifModifiedAt: index)
        }
        #expect(try world.join(nodes[1], proof).contains("belongs to a node with another key"))
        #expect(try world.join(nodes[0], proof) == "")
        #expect(try nodes.map { world.ledger.refusal(of: $0.key, for: try $0.identity) == nil } == [true, false])
    }

    @Test func aBindingOutlastsTheNodeAndARestore() throws {
        var world = try World()
        let (backup, proof) = (world.registry, Ledger.Proof.token(try world.token()))
        try world.join(agent("a", 1), proof)
        try world.restore(backup)
        #expect(try world.join(agent("a", 1, key: 2), proof).contains("another key"))
    }

    @Test func theKeyInABackupWinsOverOneThatNewServersHaveAdmitted() throws {
        var (old, new) = (try World(), try World(level: Registry.copiesLevel))
        try old.join(agent("a", 1), .token(try old.token()))
        try new.join(agent("a", 1, key: 2), .token(try new.token()))
        try new.restore(old.registry)
        let identity = try agent("a", 1).identity
        #expect([1, 2].map { new.ledger.refusal(of: Claim.keys[$0], for: identity) == nil } == [true, false])
    }

    @Test func aShutOutByAFormerNameKnowsTheServices() throws {
        var world = try World()
        try world.join(agent("old", 1), .token(try world.token()))
        try world.register("new", 1)
        #expect(try world.shutOut("old").map(\.services) == [["web"]])
    }

    @Test func aReleasedAgentThatWasAwayIsKnownByItsJoin() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token())
        let body = """
            {"node":{"id":"\(NodeID(1).uuid)","key":"\(Claim.keys[1].nodeID)","name":"a","role":"agent"},"time":5,"token":"t"}
            """
        try world.put(Document(kind: Registry.joinKind, name: "t/a/\(NodeID(1).uuid)", body: Array(body.utf8)))
        #expect(try world.join(agent("a", 1, key: 2), proof).contains("another key"))
        #expect(try world.join(agent("a", 1, key: 1), proof) == "")
    }

    @Test(arguments: ["a batch without its check", "a rename", "a registration by hand", "a removed check"])
    func aCertificateFromBeforeBringsNoServices(way: String) throws {
        var world = try World()
        let stranger = agent("db", 2, key: 2)
        #expect(try world.join(stranger, .token(try world.token())) == "")
        let isAgent = way != "a registration by hand"
        try world.write(
            World.registration(
                "db", id: isAgent ? NodeID(1).uuid : "", service: "own", health: isAgent ? "critical" : nil))
        var (removal, command) = (LogCommand(), World.registration("db", id: stranger.id.uuid))
        (removal.deregister.node, removal.deregister.checkID) = ("db", Registry.agentCheckID)
        if way == "a batch without its check" {
            command.batch.commands = [removal, World.registration("db", id: stranger.id.uuid)]
        }
        if way == "a rename" { try world.write(World.registration("other", id: stranger.id.uuid)) }
        if way == "a removed check" { try world.write(removal) }
        let before = world.rows("db")
        try world.write(command, by: stranger)
        #expect(world.rows("db") == before)
    }

    @Test(arguments: ["a backup", "the mirror", "by hand", "by hand after a migration"])
    func onlyTheNodeOfConsulsAgentWaitsForOneOfSerai(origin: String) throws {
        var world = try World(level: Registry.copiesLevel)
        if ["the mirror", "by hand after a migration"].contains(origin) {
            try world.run { $0.copy.indexFloor = 1000 + Registry.importGap }
        }
        var imported = World.registration("a", id: "5f1b2c3d-0000-4000-8000-00000000000a", health: nil)
        imported.register.node.meta = ["consul-network-segment": ""]
        if ["the mirror", "by hand"].contains(origin) {
            var check = LogCheck()
            (check.node, check.id, check.status) = ("a", "consulSerfHealth", "passing")
            imported.register.checks = [check]
        }
        try world.write(imported)
        if origin == "a backup" { try world.run { $0.copy.indexFloor = 1000 + Registry.importGap } }
        let refusal = try world.join(agent("a", 1), .token(try world.token()))
        #expect(origin.hasPrefix("by hand") ? refusal.contains("without an agent") : refusal.isEmpty)
    }

    /// Earlier versions restore without the record.
    @Test(arguments: [true, false]) func restoresOpenNoNodeThatWasRegisteredByHand(withRecord: Bool) throws {
        var world = try World(level: Registry.copiesLevel)
        try world.write(self.marked("imported"))
        try world.run { $0.copy.indexFloor = 1000 + Registry.importGap }
        try world.write(self.marked("hand"))
        for _ in 0..<3 {
            let entries: UInt64 = withRecord ? 2 * Registry.importGap : 1000
            world.registry.applyEmpty(at: LogIndex(world.registry.appliedIndex.rawValue + entries), term: Term(1))
            let backup = world.registry
            world = try World(level: Registry.copiesLevel)
            try world.run { $0.copy.indexFloor = backup.indexFloor }
            try world.restore(withRecord ? backup.withImportRecord : backup)
            #expect(NameHolder(of: "imported", askedBy: NodeID(1), in: world.registry) == .consulAgent)
            #expect(NameHolder(of: "hand", askedBy: NodeID(1), in: world.registry) == .byHand)
        }
    }

    @Test func aBackupWithoutAnImportOpensNoNodeInAMigratedCluster() throws {
        var (source, world) = (try World(level: Registry.copiesLevel), try World(level: Registry.copiesLevel))
        #expect(source.registry.withImportRecord.hashes == source.registry.hashes)
        try source.write(self.marked("hand"))
        try world.run { $0.copy.indexFloor = Registry.importGap }
        try world.restore(source.registry.withImportRecord)
        #expect(NameHolder(of: "hand", askedBy: NodeID(1), in: world.registry) == .byHand)
    }

    private func marked(_ name: String) -> LogCommand {
        var command = World.registration(name, id: "", health: nil)
        command.register.node.meta = [Registry.markOfAgents: ""]
        return command
    }

    @Test func repeatedJoinsGiveWayAlsoWhileTheNodeLives() throws {
        var world = try World()
        let proof = Ledger.Proof.token(try world.token())
        for _ in 0..<3 { try world.join(agent("a", 1), proof) }
        try world.register("a", 1)
        let surplus = world.ledger.surplus(of: Registry.joinKind, now: .now(), limit: 0)
        #expect(surplus.map { Join($0)?.time } == [1002, 1003])
    }
}
