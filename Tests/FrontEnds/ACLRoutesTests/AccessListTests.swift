import APIFixtures
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import Protocol
import TestSupport
import Testing

@Suite(.inBothRoles) struct AccessListTests {
    let access = AccessFixture()

    private static let unknown = "30000000-0000-4000-8000-000000000001"

    @Test("The first management token is made once, and once more for each reset")
    func bootstrap() async {
        let first = await self.access.fixture.put("/v1/acl/bootstrap")
        #expect(first.status == 200 && first.text("ID") == first.text("SecretID"))
        #expect(first.text("Description") == "Bootstrap Token (Global Management)")
        let policy = #""Policies":[{"ID":"00000000-0000-0000-0000-000000000001","Name":"global-management"}]"#
        #expect(first.body.contains(policy))
        let second = await self.access.fixture.put("/v1/acl/bootstrap").short
        let refusal = "403 Permission denied: ACL bootstrap no longer allowed (reset index: "
        #expect(second.hasPrefix(refusal))
        let index = UInt64(second.dropFirst(refusal.count).dropLast()) ?? 0
        self.access.reset.value = index + 1
        #expect(
            await self.access.fixture.put("/v1/acl/bootstrap").short
                == "500 Invalid bootstrap reset index (specified \(index + 1), reset index: \(index))")
        self.access.reset.value = index
        let secret = "20000000-0000-4000-8000-000000000001"
        let third = await self.access.fixture.put("/v1/acl/bootstrap", #"{"BootstrapSecret":"\#(secret)"}"#)
        #expect(third.text("SecretID") == secret && self.access.reset.value == nil)
        #expect(await self.access.fixture.put("/v1/acl/bootstrap").status == 403)
        // A reset revokes nothing.
        for token in [first.text("SecretID"), secret] {
            #expect(await self.access.ask("GET", "acl/token/self", as: token).text("SecretID") == token)
        }
    }

    @Test("A token is shown as it was given, and its policies and roles by id and name")
    func wholeToken() async {
        let root = await self.access.bootstrap()
        let policy = await self.access.ask("PUT", "acl/policy", #"{"Name":"p1"}"#, as: root).text("ID")
        let role = await self.access.ask(
            "PUT", "acl/role", #"{"Name":"r1","Policies":[{"ID":"\#(policy)"}]}"#, as: root)
        #expect(role.body.contains(#""Description":"","Policies":[{"ID":"\#(policy)","Name":"p1"}],"Hash":""#))
        let identities =
            #""ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1"]}],"#
            + #""NodeIdentities":[{"NodeName":"n","Datacenter":"dc1"}],"#
            + #""TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"name":"api"}}]"#
        let created = await self.access.ask(
            "PUT", "acl/token",
            #"{"Description":"<x>","Policies":[{"Name":"p1"},{"Name":"P1"}],"Roles":[{"Name":"r1"}],"#
                + identities + #","ExpirationTTL":"1h"}"#, as: root)
        let links = #""Policies":[{"ID":"\#(policy)","Name":"p1"}],"Roles":[{"ID":"\#(role.text("ID"))","Name":"r1"}],"#
        #expect(created.body.contains(#""Description":"\u003cx\u003e",\#(links)\#(identities),"Local":false,"Exp"#))
        let accessor = created.text("AccessorID")
        let read = await self.access.ask("GET", "acl/token/\(accessor)", as: root)
        #expect(read.body == created.body && read["X-Consul-Index"] != nil)
        // Links to what is deleted vanish.
        #expect(await self.access.ask("DELETE", "acl/policy/\(policy)", as: root).short == "200 true")
        let after = await self.access.ask("GET", "acl/token/\(accessor)", as: root).body
        #expect(!after.contains("Policies\":[{\"ID") && after.contains("\"Roles\""))
    }

    @Test("An update replaces a token, a clone copies it with new ids, and a deleted token is unknown")
    func lifeOfAToken() async {
        let root = await self.access.bootstrap()
        let token = await self.access.ask(
            "PUT", "acl/token",
            #"{"Description":"a","ServiceIdentities":[{"ServiceName":"web"}],"ExpirationTTL":"1h"}"#,
            as: root)
        let (accessor, secret) = (token.text("AccessorID"), token.text("SecretID"))
        let clone = await self.access.ask("PUT", "acl/token/\(accessor)/clone", #"{"Description":"b"}"#, as: root)
        #expect(clone.text("Description") == "b" && clone.text("SecretID") != secret)
        #expect(clone.text("ExpirationTime") == token.text("ExpirationTime"))
        #expect(clone.body.contains(#""ServiceName":"web""#))
        let updated = await self.access.ask("PUT", "acl/token/\(accessor)", #"{"Description":"c"}"#, as: root)
        #expect(updated.text("SecretID") == secret && !updated.body.contains("ServiceIdentities"))
        #expect(updated.text("CreateTime") == token.text("CreateTime") && updated.text("Hash") != token.text("Hash"))
        // What a client has read can be sent back.
        #expect(await self.access.ask("PUT", "acl/token/\(accessor)", updated.body, as: root).body == updated.body)
        #expect(await self.access.ask("DELETE", "acl/token/\(accessor)", as: root).short == "200 true")
        #expect(await self.access.ask("DELETE", "acl/token/\(accessor)", as: root).short == "200 true")
        #expect(await self.access.ask("GET", "acl/policies", as: secret).short == "403 ACL not found")
        #expect(
            await self.access.ask("GET", "acl/token/\(accessor)", as: root).short
                == "403 token does not exist: ACL not found")
    }

    @Test("An AccessorID is shown as it was written, and found in any letter case")
    func letterCase() async {
        let root = await self.access.bootstrap()
        let written = "DEADBEEF-0000-4000-8000-00000000000A"
        let token = await self.access.ask("PUT", "acl/token", #"{"AccessorID":"\#(written)"}"#, as: root)
        #expect(token.text("AccessorID") == written)
        let target = "acl/token/\(written.lowercased())"
        #expect(await self.access.ask("GET", target, as: root).text("AccessorID") == written)
        #expect(await self.access.ask("PUT", target, "{}", as: root).text("AccessorID") == written)
        #expect(await self.access.ask("PUT", target + "/clone", "{}", as: root).text("AccessorID") != written)
        #expect(await self.access.ask("DELETE", "acl/token/\(written)", as: root).short == "200 true")
        #expect(await self.access.ask("GET", target, as: root).status == 403)
    }

    @Test("Only callers who may write access lists see secrets, and everybody sees their own")
    func secrets() async {
        let root = await self.access.bootstrap()
        let reader = await self.access.token("acl = \"read\"", by: root)
        let own = await self.access.ask("GET", "acl/token/self", as: reader)
        #expect(own.text("SecretID") == reader)
        let accessor = own.text("AccessorID")
        #expect(await self.access.ask("GET", "acl/token/\(accessor)", as: root).text("SecretID") == reader)
        #expect(await self.access.ask("GET", "acl/token/\(accessor)", as: reader).text("SecretID") == "<hidden>")
        let list = await self.access.ask("GET", "acl/tokens", as: reader).body
        #expect(list.contains(#""SecretID":"\u003chidden\u003e""#) && !list.contains(reader) && !list.contains(root))
        #expect(await self.access.ask("GET", "acl/tokens", as: root).body.contains(reader))
        for token in ["", Self.unknown] {
            #expect(
                await self.access.ask("GET", "acl/token/self", as: token).short
                    == "403 token does not exist: ACL not found")
        }
        // Nothing in the log is a secret.
        for command in self.access.fixture.cluster.proposals {
            #expect(!"\(command)".contains(root) && !"\(command)".contains(reader))
        }
    }

    @Test("The anonymous token can get rights and can't be deleted")
    func anonymous() async {
        let root = await self.access.bootstrap()
        let target = "acl/token/00000000-0000-0000-0000-000000000002"
        let before = await self.access.ask("GET", target, as: root)
        #expect(before.text("SecretID") == "anonymous" && before.text("Description") == "Anonymous Token")
        #expect(await self.access.ask("GET", "acl/policies", as: "").status == 403)
        // Clients send back the secret that they have read.
        let changed = #"{"SecretID":"anonymous","Policies":[{"Name":"builtin/global-read-only"}]}"#
        let after = await self.access.ask("PUT", target, changed, as: root)
        #expect(after.text("SecretID") == "anonymous" && after.body.contains("global-read-only"))
        for token in ["", "anonymous"] {
            #expect(await self.access.ask("GET", "acl/policies", as: token).status == 200)
        }
        #expect(
            await self.access.ask("DELETE", target, as: root).short
                == "500 Delete operation not permitted on the anonymous token")
    }

    @Test(
        "Requests that Consul refuses get its statuses and texts",
        arguments: [
            ("PUT", "token", "", "400 Token decoding failed: EOF"),
            ("PUT", "token", #"{"Foo":1}"#, #"400 Token decoding failed: json: unknown field "Foo""#),
            ("PUT", "token", #"{"ExpirationTTL":"-5s"}"#, "500 Token Expiration TTL '-5s' should be > 0"),
            (
                "PUT", "token", #"{"ExpirationTTL":"30s"}"#,
                "500 ExpirationTime cannot be less than 1m0s in the future (was 30s)"
            ),
            (
                "PUT", "token", #"{"ExpirationTime":"2020-01-01T00:00:00Z"}"#,
                "500 ExpirationTime cannot be before CreateTime"
            ),
            (
                "PUT", "token", #"{"ExpirationTime":"2024-02-29T23:59:59.5+01:00"}"#,
                "500 ExpirationTime cannot be before CreateTime"
            ),
            (
                "PUT", "token", #"{"ExpirationTime":"2023-02-29T00:00:00Z"}"#,
                #"400 Token decoding failed: parsing time "2023-02-29T00:00:00Z" as "2006-01-02T15:04:05Z07:00": invalid time"#
            ),
            ("PUT", "token", #"{"Roles":[{"Name":"x"}]}"#, #"500 No such ACL role with name "x""#),
            ("GET", "token/", "", "400 Missing token AccessorID"),
            ("GET", "token/x", "", "500 failed acl token lookup: index error: UUID must be 36 characters"),
            ("PUT", "token/\(Self.unknown)", "{}", "500 Cannot find token \"\(Self.unknown)\""),
            (
                "PUT", "token/\(Self.unknown)", #"{"AccessorID":"x"}"#,
                "400 Token Accessor ID in URL and payload do not match"
            ),
            ("PUT", "token/\(Self.unknown)/clone", "{}", "403 ACL not found"),
            ("DELETE", "token/x", "", "500 Accessor ID is missing or an invalid UUID"),
            ("DELETE", "token/\(Self.unknown)", "", "200 true"),
            ("PUT", "policy", #"{"ID":"x"}"#, "400 Cannot specify the ID when creating a new policy"),
            ("PUT", "policy", "{}", "500 Invalid Policy: no Name is set"),
            (
                "PUT", "policy", #"{"Name":"Global-Management"}"#,
                #"500 Invalid Policy: A Policy with Name "Global-Management" already exists"#
            ),
            (
                "PUT", "policy", #"{"Name":"p","Rules":"servce \"a\" {}"}"#,
                #"500 Failed to parse ACL rules: unknown keyword "servce" at 1:1; did you mean "service"?"#
            ),
            ("PUT", "policy/\(Self.unknown)", #"{"Name":"p"}"#, "500 cannot find policy \(Self.unknown)"),
            ("PUT", "policy/\(Self.unknown)", #"{"ID":"x"}"#, "400 Policy ID in URL and payload do not match"),
            ("GET", "policy/name/x", "", "404 Requested policy does not exist: ACL not found"),
            (
                "DELETE", "policy/00000000-0000-0000-0000-000000000001", "",
                "500 Delete operation not permitted on the builtin global-management policy"
            ),
            (
                "PUT", "policy/00000000-0000-0000-0000-000000000001", #"{"Name":"gm"}"#,
                "500 Changing the Rules for the builtin global-management policy is not permitted"
            ),
            (
                "PUT", "role", #"{"Name":"a b"}"#,
                "500 Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed"
            ),
            ("PUT", "role/\(Self.unknown)", #"{"Name":"r"}"#, "500 cannot find role \(Self.unknown)"),
            ("GET", "role/\(Self.unknown)", "", "404 Requested role does not exist: ACL not found"),
            ("GET", "templated-policy/name/x", "", "400 Invalid templated policy Name: x"),
            ("POST", "login", "{}", #"403 ACL not found: auth method "" not found"#),
        ])
    func refusals(_ method: String, _ path: String, _ body: String, _ expected: String) async {
        let root = await self.access.bootstrap()
        #expect(await self.access.ask(method, "acl/" + path, body, as: root).short == expected)
    }

    @Test("Nobody deletes the token that they use")
    func ownToken() async {
        let root = await self.access.bootstrap()
        let accessor = await self.access.ask("GET", "acl/token/self", as: root).text("AccessorID")
        #expect(
            await self.access.ask("DELETE", "acl/token/\(accessor)", as: root).short
                == "500 Deletion of the request's authorization token is not permitted")
    }

    @Test("Names of policies and roles are unique, and lists leave out the rules")
    func names() async {
        let root = await self.access.bootstrap()
        for (kind, word) in [("policy", "Policy"), ("role", "Role")] {
            let first = await self.access.ask("PUT", "acl/\(kind)", #"{"Name":"a"}"#, as: root)
            #expect(
                await self.access.ask("PUT", "acl/\(kind)", #"{"Name":"A"}"#, as: root).short
                    == "500 Invalid \(word): A \(word) with Name \"A\" already exists")
            let second = await self.access.ask("PUT", "acl/\(kind)", #"{"Name":"b"}"#, as: root).text("ID")
            #expect(
                await self.access.ask("PUT", "acl/\(kind)/\(second)", #"{"Name":"a"}"#, as: root).short
                    == "500 Invalid \(word): A \(kind) with name \"a\" already exists")
            #expect(await self.access.ask("GET", "acl/\(kind)/name/A", as: root).body == first.body)
        }
        let list = await self.access.ask("GET", "acl/policies", as: root).body
        #expect(list.contains(#""Name":"a","Description":"","Datacenters":null,"Hash":""#) && !list.contains("Rules"))
    }

    @Test("An expanded token contains every policy and role from which it has rights")
    func expanded() async {
        let root = await self.access.bootstrap()
        _ = await self.access.ask("PUT", "acl/policy", #"{"Name":"p","Rules":"mesh = \"read\""}"#, as: root)
        _ = await self.access.ask("PUT", "acl/role", #"{"Name":"r","Policies":[{"Name":"p"}]}"#, as: root)
        let token = await self.access.ask(
            "PUT", "acl/token", #"{"Roles":[{"Name":"r"}],"ServiceIdentities":[{"ServiceName":"web"}]}"#, as: root)
        let body = await self.access.ask("GET", "acl/token/\(token.text("AccessorID"))?expanded", as: root).body
        #expect(body.contains(#""Rules":"mesh = \"read\"""#) && body.contains(#""ExpandedRoles":[{"ID":"#))
        #expect(body.contains(#""Name":"synthetic-policy-"#) && body.contains(#"service \"web-sidecar-proxy\""#))
        #expect(
            body.contains(#""AgentACLDefaultPolicy":"deny","AgentACLDownPolicy":"extend-cache","ResolvedByAgent":"s1""#)
        )
    }

    @Test("Templates are shown, and filled in for a preview")
    func templates() async {
        let root = await self.access.bootstrap()
        let list = await self.access.ask("GET", "acl/templated-policies", as: root).body
        #expect(list.hasPrefix(#"{"builtin/api-gateway":{"TemplateName":"builtin/api-gateway","Schema":"{"#))
        #expect(
            await self.access.ask("GET", "acl/templated-policy/name/builtin/node", as: root).body.contains("{{.Name}}"))
        let preview = "acl/templated-policy/preview/builtin/node"
        let filled = await self.access.ask("POST", preview, #"{"Name":"n1"}"#, as: root)
        #expect(filled.text("Rules").hasPrefix("node \"n1\" {\n  policy = \"write\"\n}\n"))
        #expect(
            await self.access.ask("POST", preview, as: root).short
                == "400 validation error for templated policy \"builtin/node\": the variable Name is required")
    }

    @Test("Callers can ask what they may do")
    func authorize() async {
        let root = await self.access.bootstrap()
        let token = await self.access.token("key \"a\" { policy = \"list\" }", by: root)
        let body =
            #"[{"Resource":"key","Access":"list","Segment":"a"},{"Resource":"key","Access":"write","Segment":"a"},"#
            + #"{"Resource":"acl","Access":"read"}]"#
        let answer =
            #"200 [{"Resource":"key","Segment":"a","Access":"list","Allow":true},"#
            + #"{"Resource":"key","Segment":"a","Access":"write","Allow":false},"#
            + #"{"Resource":"acl","Access":"read","Allow":false}]"#
        let ask = { (body: String) in await self.access.ask("POST", "internal/acl/authorize", body, as: token).short }
        #expect(await ask(body) == answer)
        #expect(await ask("[]") == "200 []")
        #expect(await ask(#"[{"Resource":"foo"}]"#) == #"400 Invalid ACL resource requested: "foo""#)
        #expect(
            await ask(#"[{"Resource":"acl","Access":"list"}]"#) == "400 Invalid access level for acl resource: list")
        let many = "[" + Array(repeating: "{}", count: 65).joined(separator: ",") + "]"
        #expect(await ask(many) == "400 Refusing to process more than 64 authorizations at once")
    }
}

/// An agent sends a write again when it has lost the answer.
@Suite struct RepeatedAccessWriteTests {
    let access = AccessFixture()

    private func put(_ target: String, _ body: String, _ sequence: UInt64, as token: String) async -> Reply {
        var request = PeerHTTPRequest()
        request.method = "PUT"
        request.target = "/v1/acl/" + target
        request.body = .init(Array(body.utf8))
        request.headers = [PeerHeader("X-Consul-Token", token)]
        (request.client, request.sequence, request.lowestOutstanding) = (7, sequence, 1)
        return Reply(await self.access.fixture.api.respond(to: request, origin: "a1"))
    }

    @Test("A repeated write has one effect and the first answer", .inOneRole("it comes from an agent"))
    func repeatedWrites() async {
        let root = await self.put("bootstrap", "", 1, as: "")
        #expect(await self.put("bootstrap", "", 1, as: "").body == root.body)
        let secret = root.text("SecretID")
        let chosen = "20000000-0000-4000-8000-000000000001"
        for (place, write) in [
            ("token", "{}"), ("token", #"{"AccessorID":"\#(chosen)"}"#), ("policy", #"{"Name":"p"}"#),
            ("role", #"{"Name":"r"}"#),
        ].enumerated() {
            let first = await self.put(write.0, write.1, UInt64(place + 2), as: secret)
            #expect(first.status == 200)
            #expect(await self.put(write.0, write.1, UInt64(place + 2), as: secret).body == first.body)
        }
        #expect(await self.put("token", #"{"AccessorID":"\#(chosen)"}"#, 9, as: secret).status == 500)
    }
}
