import APIFixtures
import Certificates
import ClusterAPI
import Foundation
import TestSupport
import Testing
import Units

/// A server answers its own questions without the HTTP API. It must get what a client agent gets.
@Suite(.inOneRole("each test asks both as a server and as a client agent")) struct LocalMeshQuestionsTests {
    /// Asks directly and through the routes, and expects the same.
    /// - Returns: the answer, or the error's status and text.
    private func ask(_ mesh: ConnectFixture, _ question: (any MeshQuestions) async throws -> String) async -> String {
        var answers: [String] = []
        for questions in [mesh.local, mesh.forwarded] {
            do {
                answers.append(try await question(questions))
            } catch ClusterError.refused(let kind, let text) {
                answers.append("\(kind.status) \(text)")
            } catch {
                answers.append("\(error)")
            }
        }
        #expect(answers[0] == answers[1])
        return answers[0]
    }

    private func sign(_ mesh: ConnectFixture, _ service: String, token: String? = nil) async -> String {
        await self.ask(mesh) {
            try await $0.sign(MeshSignRequest(service: service, request: MeshKey().request()), token: token).identity
        }
    }

    @Test func onlyWhatIsRegisteredOnTheNodeGetsACertificate() async throws {
        let mesh = ConnectFixture()
        try await mesh.register("web")
        #expect(await self.sign(mesh, "web").hasSuffix("/svc/web"))
        #expect(await self.sign(mesh, "db") == #"403 no service "db" is registered on node "s1""#)
        let gateway = await self.ask(mesh) {
            try await $0.certificate(GatewayCertificateRequest(gateway: "edge", name: "shop")).chain
        }
        #expect(gateway == #"403 no gateway "edge" with the certificate "shop" is registered on node "s1""#)
    }

    @Test func aTokenNeedsTheRightToRegisterTheService() async {
        let access = AccessFixture()
        let mesh = ConnectFixture(access.fixture)
        let management = await access.bootstrap()
        let node = #"{"Node":"s1","ID":"\#(mesh.fixture.cluster.identity.nodeUUID)","Address":"10.0.0.1"}"#
        #expect(await access.ask("PUT", "catalog/register", node, as: management).status == 200)
        #expect(await self.sign(mesh, "web", token: management).hasSuffix("/svc/web"))
        for token in [nil, "", "00000000-0000-4000-8000-00000000dead"] {
            #expect(await self.sign(mesh, "web", token: token).hasPrefix("403 "))
        }
        #expect(await self.sign(mesh, "a/b", token: management).hasPrefix("400 "))
    }

    @Test(arguments: [
        (ClusterError.noLeader, "500 No cluster leader"), (.diskFull("s2"), "500 No cluster leader: s2"),
        (.shuttingDown, "503 shutting down"), (.overloaded(leaderOnly: false), "too many requests"),
    ])
    func aFailureOfTheClusterHasTheSameText(_ failure: ClusterError, _ text: String) async throws {
        let mesh = ConnectFixture()
        _ = try await mesh.local.roots(after: nil)
        mesh.fixture.cluster.fail(failure)
        #expect(await self.sign(mesh, "web") == text)
        #expect(await self.ask(mesh) { try await $0.roots(after: nil).activeID } == text)
    }

    @Test func aQuestionForRootsWaitsUntilTheyChange() async throws {
        let mesh = ConnectFixture()
        let first = try await mesh.local.roots(after: nil)
        #expect(try await mesh.forwarded.roots(after: nil) == first)
        #expect(try await mesh.local.roots(after: first.index + 1) == first)
        let local = mesh.local
        async let next = local.roots(after: first.index)
        #expect(await eventually { mesh.fixture.cluster.waiterCount > 0 })
        let key = MeshKey().pem.replacingOccurrences(of: "\n", with: "\\n")
        let change = #"{"Provider":"consul","Config":{"PrivateKey":"\#(key)"}}"#
        #expect(await mesh.fixture.put("/v1/connect/ca/configuration", change).status == 200)
        #expect(try await next.activeID != first.activeID)
    }
}
