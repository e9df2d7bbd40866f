import Certificates
import Foundation
import Protocol
import Testing
import Units

@Suite struct KeyReplacementTests {
    /// The first key, each step, and the second key.
    let states: [ClusterSecret]
    var first: ClusterSecret { self.states[0] }
    var second: ClusterSecret { self.states[5] }

    init() throws {
        let first = ClusterSecret.generate()
        var states = [first, first.replacing(onlyPreparing: true)]
        for _ in 0..<4 { states.append(try states[states.count - 1].advanced()) }
        self.states = states
    }

    func replaced(_ secret: ClusterSecret) throws -> ClusterSecret {
        try secret.replacing().advanced().advanced().advanced()
    }

    func agent(_ secret: ClusterSecret, key: NodeKey = .generate()) throws -> NodeCredentials {
        var request = PeerSignCertificate()
        (request.name, request.nodeID, request.role) = ("a", 7, "agent")
        request.csrDer = Data(try key.certificateRequest(name: "a"))
        let identity = try NodeIdentity(clusterID: secret.clusterID, role: .agent, name: "a", nodeID: NodeID(7))
        return try NodeCredentials(CertificateAuthority(secret).answer(request, from: identity), key: key)
    }

    func server(_ secret: ClusterSecret) throws -> NodeCredentials {
        let identity = try NodeIdentity(clusterID: secret.clusterID, role: .server, name: "s", nodeID: NodeID(1))
        return try CertificateAuthority(secret).issue(identity, key: .generate())
    }

    func refusal(of peer: NodeCredentials, by node: NodeCredentials) throws -> CertificatesError? {
        let verifier = try node.verifier()
        do { _ = try verifier.verify(chainDER: [peer.certificateDER, peer.caDER]) } catch { return error }
        return nil
    }

    @Test func onlyAKeyWithAHistoryHasTheNewFormat() throws {
        #expect(self.states.map(\.step) == [nil, .prepared, .sharing, .issuing, .switching, nil])
        #expect(self.states.map(\.number) == [1, 1, 1, 1, 2, 2])
        for state in self.states {
            #expect(state.fileText.hasPrefix(state == self.first ? "serai-cluster-key-1\n" : "serai-cluster-key-2\n"))
            #expect(try ClusterSecret(fileText: state.fileText, path: "key") == state)
        }
    }

    @Test func theOldSecretIsGoneAtTheEnd() throws {
        let line = try #require(self.first.fileText.split(separator: "\n").first { $0.hasPrefix("secret: ") })
        #expect(self.states[4].fileText.contains(line.dropFirst(8)))
        #expect(!self.second.fileText.contains(line.dropFirst(8)))
    }

    @Test func aMergeOnlyMovesForward() throws {
        for (position, later) in self.states.enumerated() {
            for earlier in self.states[...position] {
                #expect(earlier.merged(with: later) == later && later.merged(with: earlier) == later)
            }
        }
        #expect(try self.first.merged(with: self.replaced(.generate())) == self.first)
    }

    @Test func ofTwoReplacementsTheLaterWinsAndNoSealIsLost() throws {
        let early = self.first.replacing(now: UnixSeconds(1000))
        let late = self.first.replacing(now: UnixSeconds(2000))
        let merged = early.merged(with: late)
        #expect(merged == late.merged(with: early))
        #expect(try merged.advanced().advanced().createdAt == UnixSeconds(2000))
        let sealed = try Sealer(early.advanced().advanced()).seal([1], context: "c")
        #expect(try Sealer(merged).open(sealed, context: "c") == [1])
    }

    @Test func nodesOfNeighbouringStepsTrustEachOther() throws {
        for (earlier, later) in zip(self.states, self.states.dropFirst()) {
            for (one, other) in [(earlier, later), (later, earlier)] {
                #expect(try self.refusal(of: self.server(one), by: self.server(other)) == nil)
                #expect(try self.refusal(of: self.agent(one), by: self.server(other)) == nil)
                #expect(try self.refusal(of: self.server(one), by: self.agent(other)) == nil)
            }
        }
        #expect(try self.states.map { try self.agent($0).trustStep } == [3, 4, 4, 5, 5, 6])
        #expect(try self.states.map { try CertificateAuthority($0).trustStep } == [3, 4, 4, 5, 5, 6])
    }

    @Test func theOldCAAndOldTokensAreRefusedAtTheEnd() throws {
        #expect(try self.refusal(of: self.server(self.first), by: self.server(self.second)) != nil)
        #expect(try self.refusal(of: self.server(self.second), by: self.agent(self.first)) == .keyReplaced)
        let token = try JoinToken(role: .agent, secret: self.first)
        #expect(throws: CertificatesError.tokenMACMismatch) { try token.verify(with: self.second, expecting: .agent) }
    }

    @Test func anAgentNeverReturnsToAnEarlierCA() throws {
        let agents = try [self.first, self.second, self.replaced(self.second)].map { try self.agent($0) }
        for (own, agent) in agents.enumerated() {
            #expect(agents.map(agent.isSucceeded) == agents.indices.map { $0 > own })
        }
    }

    @Test func credentialsAreReadAsTheyWereSaved() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let key = NodeKey.generate()
        for state in self.states {
            let saved = try self.agent(state, key: key)
            try saved.save(in: directory)
            let read = try #require(try NodeCredentials.load(from: directory))
            #expect(read.authorities == saved.authorities && read.crossCertificatesDER == saved.crossCertificatesDER)
        }
    }

    @Test func aSaveThatStopsHalfwayLeavesUsableCredentials() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let key = NodeKey.generate()
        try self.agent(self.first, key: key).save(in: directory)
        try FileManager.default.createDirectory(atPath: "\(directory)/node.pem.tmp", withIntermediateDirectories: false)
        #expect(throws: CertificatesError.self) { try self.agent(self.second, key: key).save(in: directory) }
        #expect(try NodeCredentials.load(from: directory)?.keyNumber == 1)
    }

    @Test func aServersTokenOpensWhatTheLast64KeysHaveSealed() throws {
        let (oldest, kept) = try (
            Sealer(self.first).seal([1], context: "c"), Sealer(self.second).seal([2], context: "c")
        )
        var secret = self.second
        for _ in 0..<64 { secret = try self.replaced(secret) }
        let token = try JoinToken.parse(JoinToken(role: .server, secret: secret.replacing()).text)
        let sealer = Sealer(try #require(token.clusterSecret))
        #expect(try sealer.open(kept, context: "c") == [2])
        #expect(throws: CertificatesError.self) { try sealer.open(oldest, context: "c") }
    }

    @Test func aReplacedKeysHashCountsAsRecentOnlyForAWhile() throws {
        let sealer = Sealer(self.first)
        let hash = sealer.keyedHash(of: "t", context: "c")
        for state in self.states { sealer.use(state, now: UnixSeconds(100)) }
        #expect(sealer.keyedHash(of: "t", context: "c") != hash)
        #expect(sealer.otherKeyedHashes(of: "t", context: "c") == [hash])
        #expect(sealer.recentKeyedHash(of: "t", context: "c", since: UnixSeconds(100)) == hash)
        #expect(sealer.recentKeyedHash(of: "t", context: "c", since: UnixSeconds(101)) == nil)
    }
}
