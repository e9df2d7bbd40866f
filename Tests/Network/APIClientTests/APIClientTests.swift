import APIClient
import NIOCore
import Testing

private struct FixedAgent: AgentAPI {
    var status: Int
    var body: String

    func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        AgentReply(status: self.status, body: Array(self.body.utf8))
    }
}

@Suite struct APIClientTests {
    @Test func theTextOfARefusalBecomesItsCause() {
        let cases: [(Int, String, AgentRefusal.Cause)] = [
            (500, "rpc error: No cluster leader", .noLeader), (500, "No known Consul servers", .noServers),
            (500, "duplicate intention found: a => b", .duplicateIntention),
            (401, "ACL support disabled", .accessControlIsOff), (403, "Permission denied", .permissionDenied),
            (403, "Permission denied: no longer allowed (reset index: 14)", .alreadyBootstrapped(resetIndex: "14")),
            (403, "ACL not found", .aclNotFound), (403, "token does not exist: ACL not found", .noSuchToken),
            (403, "Permission denied: key:write is missing", .other), (500, "ACL not found", .other),
        ]
        for (status, text, cause) in cases { #expect(AgentRefusal(status: status, text: text).cause == cause) }
    }

    @Test func theStatusSaysWhetherToTryAgain() {
        #expect(AgentRefusal(status: 403, text: "see response code: 429").isFinal)
        #expect(!AgentRefusal(status: 500, text: "see response code: 404").isFinal)
        #expect(!AgentRefusal(status: 429, text: "").isFinal)
        #expect(AgentRefusal(status: 429, text: "").isTemporary)
        #expect(AgentRefusal(status: 500, text: "No cluster leader").isTemporary)
        #expect(!AgentRefusal(status: 500, text: "the entries contradict each other").isTemporary)
    }

    @Test func aRefusalIsThrownWithItsStatusAndReadsAsASentence() async {
        let error = await #expect(throws: APIClientError.self) {
            try await FixedAgent(status: 404, body: " gone\n").demand(.GET, "/v1/kv/a", failing: "Error reading")
        }
        #expect(error?.refusal == AgentRefusal(status: 404, text: "gone"))
        #expect(error?.description == "Error reading: Unexpected response code: 404 (gone)")
    }

    @Test func aRefusalForTheLogIsCut() async {
        let error = await #expect(throws: APIClientError.self) {
            try await FixedAgent(status: 500, body: String(repeating: "x", count: 5000)).ask([String].self, "/v1/a")
        }
        #expect(error?.refusal?.text.count == 1024)
    }

    @Test func anUnexpectedBodyIsNoRefusal() async {
        let error = await #expect(throws: APIClientError.self) {
            try await FixedAgent(status: 200, body: "{}").ask([String].self, "/v1/a")
        }
        #expect(error?.refusal == nil)
        #expect(error?.description.hasPrefix("Error reading the agent's response: ") == true)
    }

    @Test func anErrorShowsNoSecret() async {
        // The port is invalid, so nothing is sent.
        let client = APIClient(base: "http://user:hunter2@127.0.0.1:x")
        let error = await #expect(throws: APIClientError.self) {
            try await client.send(.GET, "/v1/acl/token/01234567-89ab-cdef?filter=private")
        }
        let text = error?.description ?? ""
        #expect(text.hasPrefix("Error querying agent: GET http://127.0.0.1:x/v1/acl/token/01234567…: "))
        #expect(!text.contains("hunter2"))
    }

    @Test func aBlockingQueryStartsAgainAfterARestore() {
        #expect(BlockingQuery.index(after: 9, answered: 12) == 12)
        #expect(BlockingQuery.index(after: 9, answered: 3) == 0)
    }
}
