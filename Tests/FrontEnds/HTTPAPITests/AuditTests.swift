import APIFixtures
import Audit
import Foundation
import HTTPAPI
import Logging
import TestSupport
import Testing
import Units

/// Which requests get a line, and what it says, on servers and agents alike.
@Suite(.inBothRoles) final class AuditTests {
    private let folder = FileManager.default.temporaryDirectory.appendingPathComponent("audit-" + UUID().uuidString)
        .path

    init() throws { try FileManager.default.createDirectory(atPath: self.folder, withIntermediateDirectories: true) }
    deinit { try? FileManager.default.removeItem(atPath: self.folder) }

    private func trail(_ name: String, isEnforced: Bool = false) throws -> AuditTrail {
        var settings = AuditSettings()
        (settings.path, settings.isEnforced) = ("\(self.folder)/\(name)", isEnforced)
        return try AuditTrail(
            settings, node: name, logger: Logger(label: "", factory: { _ in SwiftLogNoOpLogHandler() }))
    }

    /// The requests in the file, as `outcome action resource`.
    private func lines(_ trail: AuditTrail, _ more: [String] = []) throws -> [String] {
        trail.close()
        let text = String(decoding: FileManager.default.contents(atPath: trail.settings.path) ?? Data(), as: UTF8.self)
        return try text.split(separator: "\n").map { try JSONValue.parse(String($0)).fields }
            .filter { $0["event"]?.text == "request" }
            .map { line in
                (["outcome", "action", "resource"] + more).compactMap { name in
                    line[name].flatMap { $0.text ?? $0.integer.map { "\($0)" } }
                }.joined(separator: " ")
            }
    }

    @Test func changesHaveALineAndReadsHaveNone() async throws {
        let (trail, behind) = (try self.trail("own"), try self.trail("behind"))
        let fixture = APIFixture(audit: trail, serverAudit: behind)
        #expect(await fixture.put("/v1/kv/colour", "green").status == 200)
        #expect(await fixture.get("/v1/kv/colour").status == 200)
        #expect(await fixture.put("/v1/kv/colour?cas=1", "blue").short.hasPrefix("200 false"))
        #expect(await fixture.put("/v1/kv/colour?flags=x", "blue").status >= 400)
        #expect(await fixture.put("/v1/txn", #"[{"KV":{"Verb":"get","Key":"colour"}}]"#).status == 200)
        #expect(await fixture.put("/v1/txn", #"[{"KV":{"Verb":"set","Key":"a","Value":"MQ=="}}]"#).status == 200)
        #expect(
            await fixture.put(
                "/v1/catalog/register", #"{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"web"}}"#
            )
            .status == 200)
        #expect(await fixture.delete("/v1/kv/colour").status == 200)
        let lines = try self.lines(trail, ["index"])
        let names = lines.map { $0.split(separator: " ").dropLast().joined(separator: " ") }
        #expect(
            names == [
                "done PUT /v1/kv/ colour", "done PUT /v1/txn a", "done PUT /v1/catalog/register n2 web",
                "done DELETE /v1/kv/ colour",
            ])
        let indexes = lines.compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }
        #expect(indexes.count == 4 && indexes == indexes.sorted() && Set(indexes).count == 4)
        // The agent has written everything.
        #expect(try self.lines(behind).isEmpty)
    }

    @Test func anIDThatNoRecordHasReachesNeitherTheLogNorTheFile() async throws {
        let trail = try self.trail("own")
        let access = AccessFixture(audit: trail)
        let root = await access.bootstrap()
        let made = await access.ask("PUT", "acl/token", "{}", as: root)
        let (secret, accessor) = (made.text("SecretID"), made.text("AccessorID"))
        let proposals = access.fixture.cluster.proposals.count
        let refusal =
            "400 a SecretID was given in place of an AccessorID: it belongs to the token with AccessorID \(accessor)"
        for (method, path, body) in [
            ("DELETE", "/\(secret)", ""), ("PUT", "/\(secret)", "{}"), ("PUT", "/\(secret)/clone", ""),
            ("PUT", "", #"{"AccessorID":"\#(secret)"}"#),
        ] {
            #expect(await access.ask(method, "acl/token" + path, body, as: root).short == refusal)
        }
        let unknown = "5f0d4c53-1d5c-4c0a-9d8e-6a1f0a3c2b12"
        for kind in ["token", "policy", "role", "binding-rule", "auth-method"] {
            #expect(await access.ask("DELETE", "acl/\(kind)/\(unknown)", as: root).short == "200 true")
            #expect(await access.ask("PUT", "acl/\(kind)/\(unknown)", "{}", as: root).status == 500)
        }
        #expect(proposals > 0 && access.fixture.cluster.proposals.count == proposals)
        #expect(try self.lines(trail).last == "done PUT /v1/acl/token \(accessor)")
    }

    @Test func refusalsHaveALineWithTheCallerAndNoSecret() async throws {
        let (trail, behind) = (try self.trail("own"), try self.trail("behind"))
        let access = AccessFixture(audit: trail, serverAudit: behind)
        let root = await access.bootstrap()
        let token = await access.token(#"key_prefix "a/" { policy = "read" }"#, by: root)
        let accessor = await access.ask("GET", "acl/token/self", as: token).text("AccessorID")
        #expect(await access.ask("PUT", "kv/a/1", "value-1", as: token).status == 403)
        #expect(await access.ask("GET", "kv/b/1", as: token).status == 403)
        #expect(await access.ask("GET", "acl/token/\(root)", as: token).status == 403)
        let wrong = "5f0d4c53-1d5c-4c0a-9d8e-6a1f0a3c2b12"
        #expect(await access.ask("GET", "kv/a/1", as: wrong).status == 403)
        #expect(
            await access.ask("PUT", "txn", #"[{"KV":{"Verb":"set","Key":"b","Value":"MQ=="}}]"#, as: token).status
                == 409)
        let lines = try self.lines(trail, ["accessor", "status"])
        #expect(lines.first?.hasPrefix("done PUT /v1/acl/bootstrap ") == true)
        #expect(lines.filter { $0.hasPrefix("done PUT /v1/acl/token \(accessor) ") }.count == 1)
        #expect(
            lines.filter { $0.hasPrefix("refused") } == [
                "refused PUT /v1/kv/ a/1 \(accessor) 403", "refused GET /v1/kv/ b/1 \(accessor) 403",
                "refused GET /v1/acl/token/ \(accessor) 403", "refused GET /v1/kv/ a/1 403",
                "refused PUT /v1/txn b \(accessor) 409",
            ])
        #expect(try self.lines(behind).isEmpty)
        let bytes = String(decoding: FileManager.default.contents(atPath: trail.settings.path) ?? Data(), as: UTF8.self)
        for secret in [root, token, wrong, "value-1", "MQ=="] { #expect(!bytes.contains(secret)) }
    }

    @Test func aLoginNamesItsMethodAndSoDoesEverythingThatItsTokenDoes() async throws {
        let trail = try self.trail("own")
        let access = AccessFixture(audit: trail)
        let root = await access.bootstrap()
        let method = #"{"Name":"ci",\#(TrustingProviders.jwt)}"#
        #expect(await access.ask("PUT", "acl/auth-method", method, as: root).status == 200)
        let rule = #"{"AuthMethod":"ci","BindType":"service","BindName":"web"}"#
        #expect(await access.ask("PUT", "acl/binding-rule", rule, as: root).status == 200)
        let login = #"{"AuthMethod":"ci","BearerToken":"{\"service\":\"web\"}"}"#
        let reply = await access.ask("POST", "acl/login", login, as: "")
        let (accessor, secret) = (reply.text("AccessorID"), reply.text("SecretID"))
        #expect(await access.ask("PUT", "kv/a", "1", as: secret).status == 403)
        #expect(await access.ask("POST", "acl/logout", as: secret).status == 200)
        let wrong = #"{"AuthMethod":"ci","BearerToken":"nonsense"}"#
        #expect(await access.ask("POST", "acl/login", wrong, as: "").status == 500)
        #expect(
            try self.lines(trail, ["accessor", "method"]).suffix(4) == [
                "done POST /v1/acl/login ci \(accessor) \(accessor) ci", "refused PUT /v1/kv/ a \(accessor) ci",
                "done POST /v1/acl/logout \(accessor) \(accessor) ci",
                "refused POST /v1/acl/login ci 00000000-0000-0000-0000-000000000002",
            ])
    }

    @Test func aServerWritesForAnAgentWithoutAFile() async throws {
        let trail = try self.trail("server")
        let fixture = Role.current == .agent ? APIFixture(serverAudit: trail) : APIFixture(audit: trail)
        #expect(await fixture.put("/v1/kv/colour", "green").status == 200)
        let agent = Role.current == .agent ? " s1" : ""
        #expect(try self.lines(trail, ["agent"]) == ["done PUT /v1/kv/ colour\(agent)"])
    }

    @Test func heartbeatsShareALine() async throws {
        let trail = try self.trail("own")
        let fixture = APIFixture(audit: trail)
        #expect(await fixture.put("/v1/agent/check/register", #"{"Name":"alive","TTL":"10s"}"#).status == 200)
        for _ in 0..<5 { #expect(await fixture.put("/v1/agent/check/pass/alive").status == 200) }
        let heartbeat = "done PUT /v1/agent/check/pass/ alive"
        let expected = ["done PUT /v1/agent/check/register alive", heartbeat, "\(heartbeat) 4"]
        #expect(try self.lines(trail, ["count"]) == expected)
    }

    @Test func inEnforcedModeTheAnswerComesAfterTheLine() async throws {
        let trail = try self.trail("own", isEnforced: true)
        let fixture = APIFixture(audit: trail)
        for number in 0..<20 {
            #expect(await fixture.put("/v1/kv/\(number)", "green").status == 200)
            let text = String(
                decoding: FileManager.default.contents(atPath: trail.settings.path) ?? Data(), as: UTF8.self)
            #expect(text.contains("\"resource\":\"\(number)\""))
        }
        #expect(try self.lines(trail).count == 20)
    }
}
