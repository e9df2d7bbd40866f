import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import Protocol
import TestSupport
import Testing
import Units

@Suite(.inOneRole("only servers do this")) struct ManyTokensTests {
    private let access = AccessFixture()

    /// Makes tokens whose secrets are their names.
    private func create(_ names: [String]) {
        let cluster = self.access.fixture.cluster
        for name in names {
            var token = AccessToken()
            (token.id, token.secretHash) = (name, cluster.tokenSecrets.hash(name))
            cluster.apply(DocumentStore.putting(token.document))
        }
    }

    @Test("Another token does not end the wait of an agent with 600 tokens, and the end of one of its own does")
    func wait() async throws {
        let names = (0..<600).map { "t\($0)" }
        func index(after known: UInt64) async -> UInt64? {
            let request = CallerQuestions.change(after: known, of: Set(names), wait: .seconds(1))
            return CallerQuestions.index(in: await self.access.fixture.server.respond(to: request, origin: "a1"))
        }
        self.create(names)
        let known = try #require(await index(after: 0))
        self.create(["login"])
        #expect(await index(after: known) == known)
        self.access.fixture.cluster.apply(DocumentStore.deleting(AccessToken.kind, "t599"))
        #expect(await index(after: known) ?? 0 > known)
    }

    @Test("Among 300 watched tokens, each that is deleted ends its watch and no other")
    func watches() async throws {
        let (names, cluster) = ((0..<300).map { "t\($0)" }, self.access.fixture.cluster)
        self.create(names)
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        let callers = ServerCallers(cluster: cluster, settings: settings, slots: AccessTokenSlots(), clock: { 0 })
        let all = CallerWatches(callers)
        let watches = try names.map { all.watch($0, of: try #require(callers.known($0))) }
        for number in 0..<3 {
            cluster.apply(DocumentStore.deleting(AccessToken.kind, names[number]))
            #expect(await eventually { watches[number].hasEnded })
            #expect(watches.count(where: \.hasEnded) == number + 1)
        }
    }
}
