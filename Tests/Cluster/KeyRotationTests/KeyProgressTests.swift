import Certificates
import ClusterAPI
import FoundationEssentials
import KeyRotation
import Protocol
import Testing
import Units

@Suite struct KeyProgressTests {
    let sharing = ClusterSecret.generate().replacing()
    var issuing: ClusterSecret { get throws { try self.sharing.advanced() } }

    func reports(_ outcomes: KeyReport.Outcome...) -> [KeyReport] {
        outcomes.enumerated().map {
            KeyReport(KeyServer(id: NodeID(UInt64($0 + 1)), name: "s\($0 + 1)", isVoter: true), $1)
        }
    }

    /// Each connection has the agent's name, its feature level, and the numbers of the keys of agent and server.
    func has(_ secret: ClusterSecret, _ connections: (String, UInt32, UInt32, UInt32)...) -> KeyReport.Outcome {
        var answer = PeerKeyAnswer()
        answer.digest = Data(secret.digest)
        answer.connections = connections.map {
            var connection = PeerKeyConnection()
            (connection.name, connection.featureLevel, connection.peerKey, connection.ownKey) = $0
            return connection
        }
        return .answered(answer)
    }

    @Test func aClusterWithItsFirstKeyWaitsForNobody() {
        let first = ClusterSecret.generate()
        let progress = KeyProgress(first, reports: self.reports(self.has(first), .failed("full"), .silent), agents: [:])
        #expect(progress.step == .none && !progress.mayAdvance)
    }

    @Test func eachServerMustHaveTheSameFile() {
        let reports = self.reports(self.has(self.sharing), self.has(.generate()), .silent, .failed("full"))
        let progress = KeyProgress(self.sharing, reports: reports, agents: ["a": false])
        #expect(progress.waiting.map(\.node) == ["s2", "s3", "s4"])
        #expect(progress.waiting.map(\.isMissing) == [false, true, false])
    }

    @Test func serversAreLeftBehindOnlyByAMajority() {
        let own = self.has(self.sharing)
        let most = KeyProgress(self.sharing, reports: self.reports(own, own, .silent), agents: [:], without: ["s3"])
        #expect(most.mayAdvance)
        let few = KeyProgress(
            self.sharing, reports: self.reports(own, .silent, .silent), agents: [:], without: ["s2", "s3"])
        #expect(!few.mayAdvance)
    }

    @Test func aPreparedReplacementWaitsForTheOperator() {
        let prepared = ClusterSecret.generate().replacing(onlyPreparing: true)
        let progress = KeyProgress(prepared, reports: self.reports(self.has(prepared)), agents: [:])
        #expect(progress.waiting.isEmpty && !progress.mayAdvance)
    }

    @Test func agentsAreWaitedForUntilTheyHaveConnectedWithTheNewCertificate() throws {
        let secret = try self.issuing
        let server = self.has(secret, ("done", 5, 1, 1), ("done", 5, 2, 1), ("slow", 5, 1, 1))
        let agents = ["done": true, "off": false, "away": true, "went": false]
        let progress = KeyProgress(secret, reports: self.reports(server), agents: agents, certified: ["went"])
        #expect(progress.waiting.map(\.node) == ["away", "off", "slow"])
        #expect(progress.waiting.filter(\.isMissing).map(\.node) == ["off"])
        #expect(progress.certified == ["done", "went"])
    }

    @Test func theOldCAStaysWhileAConnectionUsesIt() throws {
        let secret = try self.issuing.advanced()
        let reports = self.reports(self.has(secret, ("a", 5, 2, 1), ("b", 5, 2, 2)))
        #expect(KeyProgress(secret, reports: reports, agents: [:]).waiting.map(\.node) == ["a"])
        #expect(KeyProgress(secret, reports: reports, agents: [:], without: ["a"]).mayAdvance)
    }

    @Test func theEndWaitsForOldConnectionsButNotForServersThatAreDown() throws {
        let secret = try self.issuing.advanced().advanced()
        #expect(KeyProgress(secret, reports: self.reports(self.has(secret), .silent), agents: [:]).step == .none)
        let open = self.reports(self.has(secret, ("a", 4, 1, 1)))
        #expect(KeyProgress(secret, reports: open, agents: [:], without: ["a"]).step == .retiring)
    }
}
