import APIFixtures
import Foundation
import HTTPAPI
import TestSupport
import Testing

/// The texts and bodies are those of Consul 1.8.7, which puts `Bad request: ` before some of them.
@Suite(.inBothRoles) struct ConfigEntryTests {
    let fixture = APIFixture()

    @Test func anEntryIsWrittenReadAndDeleted() async {
        let web = #"{"kind":"service-defaults","name":"Web","protocol":"http"}"#
        #expect(await self.fixture.put("/v1/config", web).short == "200 true")
        let shown =
            #"{"Kind":"service-defaults","Name":"Web","Protocol":"http","MeshGateway":{},"Expose":{},"#
            + #""CreateIndex":11,"ModifyIndex":11}"#
        let reply = await self.fixture.get("/v1/config/service-defaults/web")
        #expect(reply.short == "200 " + shown && reply["X-Consul-Index"] == "11")
        #expect(await self.fixture.get("/v1/config/service-defaults").short == "200 [\(shown)]")
        #expect(await self.fixture.get("/v1/config/").short == "200 [\(shown)]")
        #expect(await self.fixture.get("/v1/config/service-router").short == "200 []")
        #expect(await self.fixture.delete("/v1/config/service-defaults/WEB").short == "200 {}")
        #expect(await self.fixture.delete("/v1/config/service-defaults/web").short == "200 {}")
        let gone = await self.fixture.get("/v1/config/service-defaults/web")
        #expect(gone.short == #"404 Config entry not found for "service-defaults" / "web""#)
        #expect(gone["X-Consul-Index"] == "12")
    }

    @Test func aTokenProviderWithUnreadableKeysOrCertificatesIsRefused() async {
        func write(_ set: String) async -> String {
            await self.fixture.put("/v1/config", #"{"Kind":"jwt-provider","Name":"p","JSONWebKeySet":\#(set)}"#).short
        }
        func local(_ keys: String) -> String { #"{"Local":{"JWKS":"\#(Data(keys.utf8).base64EncodedString())"}}"# }
        for keys in [
            "{}", #"{"keys":[]}"#, #"{"keys":[{"kty":"RSA","n":"AQAB"}]}"#, #"{"keys":[{"kty":"oct","k":"?"}]}"#,
        ] {
            #expect(await write(local(keys)).hasPrefix("500 JSONWebKeySet.Local.JWKS: "), "\(keys)")
        }
        #expect(await write(local(#"{"keys":[{"kty":"new"},{"kty":"oct","k":"AQAB"}]}"#)) == "200 true")
        for trust in [#""InlineString":"cut off""#, #""InlineBytes":"YQ==""#, #""InlineBytes":"?""#] {
            let cluster = #"{"TLSCertificates":{"TrustedCA":{\#(trust)}}}"#
            let answer = await write(#"{"Remote":{"URI":"https://id.test/keys","JWKSCluster":\#(cluster)}}"#)
            #expect(answer.hasPrefix("500 ") && answer.contains("TrustedCA"), "\(answer)")
        }
    }

    @Test func whatWasReadMayBeWrittenAgainAndChangesNothing() async {
        let entry = #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http","x":{"Y_z":1}}}"#
        _ = await self.fixture.put("/v1/config", entry)
        let before = await self.fixture.get("/v1/config/proxy-defaults/global").body
        #expect(await self.fixture.put("/v1/config", before).short == "200 true")
        #expect(await self.fixture.get("/v1/config/proxy-defaults/global").body == before)
        #expect(before.contains(#""x":{"Y_z":1}"#))
    }

    @Test func anIndexThatDoesNotFitCountsBeforeOtherEntries() async {
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"a","Protocol":"http"}"#)
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-splitter","Name":"a","Splits":[{"Weight":100}]}"#)
        let index = await self.fixture.get("/v1/config/service-defaults/a")["X-Consul-Index"] ?? ""
        let plain = #"{"Kind":"service-defaults","Name":"a","Protocol":"tcp"}"#
        for wrong in ["0", "1"] {
            #expect(await self.fixture.put("/v1/config?cas=\(wrong)", plain).short == "200 false")
            #expect(await self.fixture.delete("/v1/config/service-defaults/a?cas=\(wrong)").short == "200 false")
        }
        #expect(await self.fixture.put("/v1/config?cas=\(index)", plain).short.hasPrefix("500 discovery chain"))
        #expect(
            await self.fixture.delete("/v1/config/service-defaults/a?cas=\(index)").short.hasPrefix("500 discovery"))
    }

    @Test func aWriteMayDependOnTheIndex() async {
        let entry = #"{"Kind":"service-defaults","Name":"a","Protocol":"http"}"#
        #expect(await self.fixture.put("/v1/config?cas=5", entry).short == "200 false")
        #expect(await self.fixture.put("/v1/config?cas=0", entry).short == "200 true")
        #expect(await self.fixture.put("/v1/config?cas=0", entry).short == "200 false")
        #expect(
            await self.fixture.put("/v1/config?cas=x", entry).short
                == #"500 strconv.ParseUint: parsing "x": invalid syntax"#)
        #expect(await self.fixture.delete("/v1/config/service-defaults/a?cas=1").short == "200 false")
        let index = await self.fixture.get("/v1/config/service-defaults/a")["X-Consul-Index"] ?? ""
        #expect(await self.fixture.delete("/v1/config/service-defaults/a?cas=\(index)").short == "200 true")
    }

    @Test(
        arguments: [
            ("nonsense", "400 Request decoding failed: invalid character 'o' in literal null (expecting 'u')"),
            ("", "400 Request decoding failed: EOF"),
            ("[]", "400 Request decoding failed: '' expected a map, got 'slice'"),
            (
                #"{"name":"a"}"#,
                "400 Request decoding failed: Payload does not contain a kind/Kind key at the top level"
            ),
            (#"{"kind":"foo","name":"a"}"#, "400 Request decoding failed: invalid config entry kind: foo"),
            (
                #"{"kind":"service-defaults","name":"a","MeshGateway":{"q":1}}"#,
                #"400 Request decoding failed: invalid config key "MeshGateway.q""#
            ),
            (
                #"{"kind":"service-intentions","name":"a","sources":[{"name":"b"}]}"#,
                "500 Sources[0].Action: must be set to 'allow' or 'deny'"
            ),
            (
                #"{"kind":"service-splitter","name":"a","splits":[{"weight":100}]}"#,
                #"500 discovery chain "a" uses a protocol "tcp" that does not permit advanced routing or splitting behavior"#
            ),
            (
                #"{"kind":"ingress-gateway","name":"g","listeners":[{"port":80,"protocol":"http","services":[{"name":"a"}]}]}"#,
                #"500 service "a" has protocol "tcp", which does not match defined listener protocol "http""#
            ),
        ])
    func anEntryThatCannotBeIsRefused(_ body: String, _ answer: String) async {
        #expect(await self.fixture.put("/v1/config", body).short == answer)
        #expect(self.fixture.cluster.proposals.isEmpty)
    }

    @Test func pathsThatLeadNowhereSaySo() async {
        #expect(await self.fixture.get("/v1/config/foo").short == "500 invalid config entry kind: foo")
        #expect(await self.fixture.get("/v1/config/foo/a").short == "500 invalid config entry kind: foo")
        #expect(await self.fixture.delete("/v1/config/foo/a").short == "400 invalid config entry kind: foo")
        #expect(
            await self.fixture.delete("/v1/config/service-defaults").short
                == "404 Must provide both a kind and name to delete")
        #expect(await self.fixture.get("/v1/config").short == "405 method GET not allowed")
    }

    @Test func whatOthersStandOnIsNotDeleted() async {
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        let permission = #"{"Action":"allow","HTTP":{"PathPrefix":"/"}}"#
        let sources = #"[{"Name":"web","Permissions":[\#(permission)]}]"#
        #expect(
            await self.fixture.put(
                "/v1/config", #"{"Kind":"service-intentions","Name":"api","Sources":\#(sources)}"#
            ).short == "200 true")
        #expect(
            await self.fixture.delete("/v1/config/service-defaults/api").short
                == #"500 service "api" has protocol "tcp", which is incompatible with L7 intentions permissions"#)
    }

    @Test func entriesAreFiltered() async {
        for name in ["a", "b"] {
            _ = await self.fixture.put(
                "/v1/config", #"{"Kind":"service-defaults","Name":"\#(name)","Meta":{"team":"\#(name)1"}}"#)
        }
        let reply = await self.fixture.get("/v1/config/service-defaults?filter=Meta.team%3D%3Db1")
        #expect(reply.body.contains(#""Name":"b""#) && !reply.body.contains(#""Name":"a""#))
        #expect(await self.fixture.get("/v1/config/service-defaults?filter=Foo%3D%3Db").status == 500)
    }

    @Test func aReadWaitsForItsEntryAlone() async {
        let fixture = self.fixture
        _ = await fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"a"}"#)
        let waiting = Task { await fixture.get("/v1/config/service-defaults/a?index=11&wait=60s") }
        #expect(await eventually { fixture.cluster.waiterCount == 1 })
        _ = await fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"b"}"#)
        #expect(fixture.cluster.waiterCount == 1)
        _ = await fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"a","Protocol":"http"}"#)
        let reply = await waiting.value
        #expect(reply["X-Consul-Index"] == "13" && reply.body.contains(#""Protocol":"http""#))
    }

    @Test func anAgentAnswersFromWhatItFollows() async {
        let server = self.fixture
        _ = await server.put("/v1/config", #"{"Kind":"service-defaults","Name":"a"}"#)
        let agent = APIFixture(cluster: FakeCluster(isServer: false, source: server.cluster))
        let reply = await agent.get("/v1/config/service-defaults/a?stale")
        #expect(reply.status == 200 && reply.body.contains(#""Name":"a""#))
        #expect(agent.cluster.forwarded.isEmpty)
    }
}
