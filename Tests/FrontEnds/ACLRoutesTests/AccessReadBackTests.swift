import APIFixtures
import ClusterAPI
import HTTPAPI
import Protocol
import TestSupport
import Testing
import Units

/// Terraform compares what it reads with what it has written.
@Suite(.inBothRoles) struct AccessReadBackTests {
    let access = AccessFixture()

    @Test("A policy with namespaces is obeyed, shown as it was written, and warns of other namespaces")
    func policy() async {
        let root = await self.access.bootstrap()
        let rules = #"namespace "default" { key "a" { policy = "write" } } namespace "team" { acl = "write" }"#
        let body = #"{"Name":"p","Rules":"\#(rules.replacing("\"", with: "\\\""))","Partition":"default"}"#
        let made = await self.access.ask("PUT", "acl/policy", body, as: root)
        let warning = made.headers.first { $0.name == "X-Serai-Warning" }?.value
        #expect(warning == #"the rules in namespace "team" have no effect: only "default" exists"#)
        #expect(await self.access.ask("GET", "acl/policy/name/p", as: root).text("Rules") == rules)
        let token = await self.access.ask("PUT", "acl/token", #"{"Policies":[{"Name":"p"}]}"#, as: root).text(
            "SecretID")
        #expect(await self.access.ask("PUT", "kv/a", "1", as: token).status == 200)
        #expect(await self.access.ask("GET", "acl/tokens", as: token).status == 403)

        let path = "acl/policy/" + made.text("ID")
        #expect(await self.access.ask("PUT", path, #"{"Name":"p","Rules":""}"#, as: root).status == 200)
        #expect(await self.access.ask("GET", path, as: root).body.contains(#""Rules":"""#))
    }

    @Test("A no-break space in the rules of a request is named")
    func noBreakSpace() async {
        let root = await self.access.bootstrap()
        let id = await self.access.ask("PUT", "acl/policy", #"{"Name":"p"}"#, as: root).text("ID")
        for path in ["acl/policy", "acl/policy/" + id] {
            let answer = await self.access.ask("PUT", path, #"{"Name":"q","Rules":"acl\u00a0= \"read\""}"#, as: root)
            #expect(answer.status == 500 && answer.body.contains("<no-break space>"), "\(answer.body)")
        }
    }

    @Test("An answer repeats the namespace and the partition only if the request names them")
    func defaults() async {
        let root = await self.access.bootstrap()
        let writes = [
            ("acl/role", #"{"Name":"r"}"#), ("acl/auth-method", #"{"Name":"m",\#(TrustingProviders.jwt)}"#),
            ("acl/binding-rule", #"{"AuthMethod":"m","BindType":"service","BindName":"web"}"#),
            ("catalog/register", #"{"Node":"n","Address":"10.0.0.1","Service":{"Service":"web"}}"#),
        ]
        for (path, body) in writes { #expect(await self.access.ask("PUT", path, body, as: root).status == 200) }
        for path in [
            "acl/policy/name/global-management", "acl/role/name/r", "acl/token/self", "acl/auth-method/m",
            "acl/binding-rules", "catalog/service/web", "catalog/node/n",
        ] {
            let named = await self.access.ask("GET", path + "?ns=default&partition=default", as: root).body
            #expect(named.contains(#""Partition":"default""#), "\(path)")
            #expect(named.contains(#""Namespace":"default""#) == (path != "catalog/node/n"), "\(path)")
            let plain = await self.access.ask("GET", path, as: root).body
            #expect(!plain.contains("Partition") && !plain.contains("Namespace"), "\(path)")
        }
    }

    @Test("The expiration time of a token keeps its zone")
    func zone() async {
        let root = await self.access.bootstrap()
        let time = RFC3339.format(second: Int(SystemClock.wallTime() / 1_000_000_000) + 3 * 3600).dropLast() + "+02:00"
        let body = #"{"ExpirationTime":"\#(time)"}"#
        let path = "acl/token/" + (await self.access.ask("PUT", "acl/token", body, as: root).text("AccessorID"))
        #expect(await self.access.ask("PUT", path, body, as: root).status == 200)
        #expect(await self.access.ask("GET", path, as: root).text("ExpirationTime") == time)
    }

    @Test("The Config of an auth method keeps empty values and spellings, and its secrets stay sealed and hidden")
    func config() async {
        let root = await self.access.bootstrap()
        let config =
            #"{"AllowedRedirectURIs":"http://localhost/back","BoundIssuer":"","ClaimMappings":{},"ClockSkewLeeway":0,"#
            + #""JWTSupportedAlgs":"RS256","OIDCClientID":"serai","OIDCDiscoveryURL":"https://u:word@idp","#
            + #""OIDCScopes":null,"VerboseOIDCLogging":true,"oidcclientsecret":"sssh"}"#
        let body = #"{"Name":"m","Type":"oidc","Config":{"OIDCClientSecret":"sssh 0",\#(config.dropFirst())}"#
        let made = await self.access.ask("PUT", "acl/auth-method", body, as: root)
        #expect(made.headers.contains { $0.name == "X-Serai-Warning" && $0.value.contains("VerboseOIDCLogging") })
        #expect(await self.access.ask("GET", "acl/auth-method/m", as: root).body.contains(#""Config":\#(config),"#))
        let reader = await self.access.token(#"acl = "read""#, by: root)
        let hidden = await self.access.ask("GET", "acl/auth-method/m", as: reader).body
        #expect(hidden.contains("RS256") && !hidden.contains("sssh") && !hidden.contains("word"))
        for case .documentPut(let put)? in self.access.fixture.cluster.proposals.map(\.kind) {
            #expect(!String(decoding: put.body.array, as: UTF8.self).contains("sssh"))
        }
    }

    @Test("Nothing that is meant for another namespace or partition reaches this one")
    func others() async {
        let root = await self.access.bootstrap()
        for (path, body) in [
            ("txn", #"[{"KV":{"Verb":"set","Key":"a","Namespace":"…","Partition":"default"}}]"#),
            ("txn", #"[{"Node":{"Verb":"set","Node":{"Node":"n","Address":"10.0.0.1","Partition":"…"}}}]"#),
            ("acl/auth-method", #"{"Name":"m",\#(TrustingProviders.jwt),"NamespaceRules":[{"BindNamespace":"…"}]}"#),
        ] {
            let other = await self.access.ask("PUT", path, body.replacing("…", with: "team"), as: root)
            #expect(other.status == 400 && other.body.contains("Enterprise"), "\(other.short)")
            #expect(await self.access.ask("PUT", path, body.replacing("…", with: "default"), as: root).status == 200)
        }
        for (name, status) in [("default", 200), ("team", 400)] {
            let headers = [("X-Consul-Token", root), ("X-Consul-Partition", name)]
            #expect(await self.access.fixture.ask("GET", "/v1/kv/a", headers: headers).status == status)
        }
    }
}
