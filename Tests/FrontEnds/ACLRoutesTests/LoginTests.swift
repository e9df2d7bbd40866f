import APIFixtures
import AccessPolicy
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import Protocol
import Synchronization
import TestSupport
import Testing
import Units

@Suite(.inBothRoles) struct LoginTests {
    let access = AccessFixture()

    static let oidc =
        #""Type":"oidc","Config":{"OIDCDiscoveryURL":"https://idp","OIDCClientID":"serai","OIDCClientSecret":"sssh","#
        + #""AllowedRedirectURIs":["http://localhost:8550/oidc/callback"],"ClaimMappings":{"a":"service"}}"#

    /// A method with a rule that binds a login to the service that it names.
    private func method(_ fields: String = TrustingProviders.jwt, as root: String) async {
        let reply = await self.access.ask("PUT", "acl/auth-method", #"{"Name":"ci",\#(fields)}"#, as: root)
        #expect(reply.status == 200, "\(reply.short)")
        let rule = #"{"AuthMethod":"ci","BindType":"service","BindName":"${value.service}"}"#
        #expect(await self.access.ask("PUT", "acl/binding-rule", rule, as: root).status == 200)
    }

    private func login(_ credential: String = #"{"service":"web"}"#, _ more: String = "") async -> Reply {
        let text = credential.replacing("\"", with: "\\\"")
        return await self.access.ask(
            "POST", "acl/login", #"{"AuthMethod":"ci","BearerToken":"\#(text)"\#(more)}"#, as: "")
    }

    // MARK: - Login and logout

    @Test("A login gets a token with the rights of its rules, until it logs out")
    func life() async {
        let root = await self.access.bootstrap()
        await self.method(
            TrustingProviders.jwt + #","MaxTokenTTL":"5m","TokenNameFormat":"${auth_method_name}-${value.user}""#,
            as: root)
        let reply = await self.login(#"{"service":"web","user":"kim"}"#, #","Meta":{"pod":"x","a":"<1>"}"#)
        #expect(reply.status == 200)
        let accessor = reply.text("AccessorID")
        #expect(reply.text("Name") == "ci-kim-\(accessor.prefix(8))" && reply.text("AuthMethod") == "ci")
        #expect(reply.text("Description") == #"token created via login: {"a":"\u003c1\u003e","pod":"x"}"#)
        #expect(reply.body.contains(#""ServiceIdentities":[{"ServiceName":"web"}],"Local":true,"#))
        #expect(!reply.text("ExpirationTime").isEmpty)
        let secret = reply.text("SecretID")
        #expect(await self.access.ask("GET", "acl/token/self", as: secret).text("AccessorID") == accessor)
        let registration = #"{"Name":"web"}"#
        #expect(await self.access.ask("PUT", "agent/service/register", registration, as: secret).status == 200)
        let other = await self.access.ask("PUT", "agent/service/register", #"{"Name":"db"}"#, as: secret)
        #expect(other.status == 403)
        let clone = await self.access.ask("PUT", "acl/token/\(accessor)/clone", as: root)
        #expect(clone.short == "500 Cannot clone a token created from an auth method")

        #expect(await self.access.ask("POST", "acl/logout", as: secret).short == "200 true")
        #expect(await self.access.ask("POST", "acl/logout", as: secret).short == "403 ACL not found")
        #expect(await self.access.ask("GET", "acl/token/self", as: secret).status != 200)
    }

    @Test("Whoever can't be identified, or is bound to nothing, gets no token")
    func refusals() async {
        let root = await self.access.bootstrap()
        #expect(await self.login().short == #"403 ACL not found: auth method "ci" not found"#)
        await self.method(as: root)
        #expect(await self.login("nonsense").short.hasPrefix("500 error parsing token: "))
        let empty = await self.login("{}").short
        #expect(empty.hasPrefix(#"500 computed "service" bind name for bind target is invalid: "" (binding rule "#))
        #expect(empty.hasSuffix(#": the login lacks the claim "a" for value.service)"#))
        let rule = #"{"AuthMethod":"ci","BindType":"role","BindName":"none","Selector":"value.user == kim"}"#
        let id = await self.access.ask("GET", "acl/binding-rules", as: root).body.split(separator: "\"")[3]
        #expect(await self.access.ask("PUT", "acl/binding-rule/\(id)", rule, as: root).status == 200)
        #expect(await self.login().short == "403 Permission denied")
        #expect(await self.login(#"{"user":"kim"}"#).short == "403 Permission denied")
        #expect(
            await self.access.ask("POST", "acl/login", "{", as: "").short.hasPrefix(
                "400 Failed to decode request body: "))
        let long = #","Meta":{"a":"\#(String(repeating: "x", count: 5000))"}"#
        #expect(await self.login("{}", long).short.hasPrefix("400 Meta: "))
        let huge = String(repeating: "x", count: 131_072)
        #expect(await self.login(huge).short == "413 the body of a login may have 131072 bytes")
        #expect(await self.access.ask("POST", "acl/logout", as: "").short == "401 Supplied token does not exist")
        #expect(
            await self.access.ask("POST", "acl/logout", as: root).short
                == "403 Permission denied: token wasn't created via login")
        #expect(await self.access.ask("GET", "acl/tokens", as: root).body.contains(#""AuthMethod""#) == false)
    }

    @Test("A method that no login could use does not replace the one that works")
    func unreadableMethod() async {
        let root = await self.access.bootstrap()
        await self.method(as: root)
        let change = #"{"Config":{"JWKSURL":"https://other","JWKSCACert":"cut off"}}"#
        let reply = await self.access.ask("PUT", "acl/auth-method/ci", change, as: root)
        #expect(reply.short == "500 Invalid Auth Method: no CA")
        #expect(await self.access.ask("GET", "acl/auth-method/ci", as: root).body.contains("http://127.0.0.1/keys"))
    }

    @Test("A login with a browser has two halves, and its method takes no other credentials")
    func browser() async {
        let root = await self.access.bootstrap()
        await self.method(Self.oidc, as: root)
        let fields = #""RedirectURI":"http://localhost:8550/oidc/callback","ClientNonce":"n","Meta":{"pod":"x"}"#
        let begin = #"{"AuthMethod":"ci",\#(fields)}"#
        let url = await self.access.ask("POST", "acl/oidc/auth-url", begin, as: "").text("AuthURL")
        #expect(url == #"https://idp/authorize?client=serai&to=http://localhost:8550/oidc/callback&nonce=n{"pod":"x"}"#)
        let end = #"{"AuthMethod":"ci","State":"n","ClientNonce":"n","Code":"{\"service\":\"web\"}"}"#
        let reply = await self.access.ask("POST", "acl/oidc/callback", end, as: "")
        #expect(reply.text("Description") == #"token created via OIDC login: {"pod":"x"}"#)
        #expect(reply.text("SecretID").count == 36)
        #expect(await self.login().short.hasPrefix(#"400 auth method "ci" has the type oidc"#))
    }

    @Test("Everybody may know the names of the methods for people, and nothing else of them")
    func ways() async {
        let root = await self.access.bootstrap()
        #expect(await self.access.ask("GET", "internal/ui/login-methods", as: "").short == "200 []")
        await self.method(Self.oidc + #","DisplayName":"The <shop>""#, as: root)
        let other = await self.access.ask(
            "PUT", "acl/auth-method", #"{"Name":"nomad",\#(TrustingProviders.jwt)}"#, as: root)
        #expect(other.status == 200)
        let pods = #""Type":"kubernetes","Config":{"Host":"https://k","ServiceAccountJWT":"a.b.c","CACert":"x"}"#
        #expect(await self.access.ask("PUT", "acl/auth-method", #"{"Name":"pods",\#(pods)}"#, as: root).status == 200)
        let browser = #"{"Name":"ci","Type":"oidc","DisplayName":"The \u003cshop\u003e"}"#
        let program = #"{"Name":"nomad","Type":"jwt"}"#
        for (path, rows) in [("oidc-auth-methods", browser), ("login-methods", "\(browser),\(program)")] {
            #expect(await self.access.ask("GET", "internal/ui/\(path)", as: "").short == "200 [\(rows)]")
        }
    }

    @Test("A method has no more living tokens than its bound, and shows how many it has")
    func bound() async {
        let root = await self.access.bootstrap()
        await self.method(TrustingProviders.jwt + #","MaxTokens":2,"MaxTokenTTL":"1m""#, as: root)
        for _ in 1...2 { #expect(await self.login().status == 200) }
        let full = await self.login()
        #expect(full.short == #"429 auth method "ci" has 2 tokens, which is its MaxTokens"#)
        #expect(full["Retry-After"] == "30")
        for path in ["acl/auth-methods", "acl/auth-method/ci"] {
            let shown = await self.access.ask("GET", path, as: root)
            #expect(shown.body.contains(#""TokenCount":2,"MaxTokens":2"#), "\(path): \(shown.short)")
        }
    }

    @Test("An identity that fills a method leaves a reserve for the others")
    func reserve() async {
        let root = await self.access.bootstrap()
        let limits = #","MaxTokens":2,"MaxTokenTTL":"1m","TokenNameFormat":"${value.service}""#
        await self.method(TrustingProviders.jwt + limits, as: root)
        var statuses: [Int] = []
        for _ in 1...40 { statuses.append(await self.login().status) }
        #expect(statuses == Array(repeating: 200, count: 2 + 32) + Array(repeating: 429, count: 6))
        for name in ["api", "db", "api"] { #expect(await self.login(#"{"service":"\#(name)"}"#).status == 200) }
    }

    // MARK: - Methods and rules

    @Test("A method is shown as it was written, with its secrets only to those who may change it")
    func shownMethod() async {
        let root = await self.access.bootstrap()
        await self.method(Self.oidc + #","MaxTokenTTL":"5m","DisplayName":"CI""#, as: root)
        let shown = await self.access.ask("GET", "acl/auth-method/CI", as: root)
        let config = Self.oidc.split(separator: #""Config":{"#).last ?? ""
        for part in config.dropLast().split(separator: #","#) {
            #expect(shown.body.contains(part.replacing("}", with: "")), "\(part)")
        }
        #expect(shown.body.contains(#""DisplayName":"CI","Description":"","MaxTokenTTL":"5m0s","Config":{"#))
        let reader = await self.access.token("acl = \"read\"", by: root)
        let hidden = await self.access.ask("GET", "acl/auth-method/ci", as: reader).body
        #expect(hidden.contains(#""OIDCClientSecret":"\u003chidden\u003e""#) && !hidden.contains("sssh"))
        // Neither the log nor a snapshot contains the secret.
        for case .documentPut(let put)? in self.access.fixture.cluster.proposals.map(\.kind) {
            #expect(!String(decoding: put.body.array, as: UTF8.self).contains("sssh"))
        }
    }

    @Test("Invalid methods and rules are refused with Consul's texts")
    func invalid() async {
        let root = await self.access.bootstrap()
        for (body, answer) in [
            ("{", "400 AuthMethod decoding failed: "), ("{}", "500 Invalid Auth Method: no Name is set"),
            (
                #"{"Name":"a","Type":"aws-iam"}"#,
                "500 Invalid Auth Method: Type should be one of: [jwt oidc kubernetes]"
            ),
            (
                #"{"Name":"a","Type":"jwt","Config":{"Foo":1}}"#,
                "500 Invalid Auth Method: error decoding config: 1 error(s) decoding:\n\n* '' has invalid keys: Foo"
            ),
            (
                #"{"Name":"a","MaxTokenTTL":"5s",\#(TrustingProviders.jwt)}"#,
                "500 MaxTokenTTL 5s cannot be less than 1m0s"
            ),
        ] {
            let reply = await self.access.ask("PUT", "acl/auth-method", body, as: root)
            #expect(reply.short.hasPrefix(answer), "\(reply.short)")
        }
        await self.method(as: root)
        let other = await self.access.ask("PUT", "acl/auth-method/ci", #"{"Type":"oidc"}"#, as: root)
        #expect(other.short.hasPrefix("500 "))
        for (body, answer) in [
            (#"{"AuthMethod":"none"}"#, #"500 cannot find auth method with name "none""#),
            (#"{}"#, "500 Invalid Binding Rule: no AuthMethod is set"),
            (
                #"{"AuthMethod":"ci","BindType":"service","BindName":"x-${value.nope}"}"#,
                "500 Invalid Binding Rule: invalid BindName: 1:5: unknown variable accessed: value.nope"
            ),
        ] {
            #expect(await self.access.ask("PUT", "acl/binding-rule", body, as: root).short == answer)
        }
        let none = "acl/binding-rule/30000000-0000-4000-8000-000000000001"
        #expect(
            await self.access.ask("GET", none, as: root).short
                == "404 Requested binding rule does not exist: ACL not found")
        #expect(
            await self.access.ask("GET", "acl/auth-method/none", as: root).short
                == "404 Requested auth method does not exist: ACL not found")
    }

    @Test("Deleting a method ends its rules and tokens at once")
    func deletion() async {
        let root = await self.access.bootstrap()
        await self.method(as: root)
        let secret = await self.login().text("SecretID")
        #expect(await self.access.ask("GET", "catalog/services", as: secret).status == 200)
        #expect(await self.access.ask("DELETE", "acl/auth-method/ci", as: root).short == "200 true")
        let isOver = await eventually {
            await self.access.ask("GET", "catalog/services", as: secret).short == "403 ACL not found"
        }
        #expect(isOver)
        #expect(await self.access.ask("GET", "acl/binding-rules", as: root).short == "200 []")
        #expect(await self.access.ask("DELETE", "acl/auth-method/ci", as: root).short == "200 true")
    }
}

/// An agent sends a login again when it has lost the answer.
@Suite(.inOneRole("the logins come from an agent")) struct RepeatedLoginTests {
    @Test("A repeated login proves the identity once and makes one token, and a repeated logout succeeds")
    func repeated() async {
        let access = AccessFixture()
        let root = await access.bootstrap()
        _ = await access.ask("PUT", "acl/auth-method", #"{"Name":"ci",\#(TrustingProviders.jwt)}"#, as: root)
        _ = await access.ask(
            "PUT", "acl/binding-rule", #"{"AuthMethod":"ci","BindType":"service","BindName":"web"}"#, as: root)
        func send(_ target: String, _ body: String, _ sequence: UInt64, as token: String = "") async -> Reply {
            var request = PeerHTTPRequest()
            (request.method, request.target, request.body) = ("POST", target, .init(Array(body.utf8)))
            (request.client, request.sequence, request.lowestOutstanding) = (7, sequence, 1)
            if !token.isEmpty { request.headers = [PeerHeader("X-Consul-Token", token)] }
            return Reply(await access.fixture.server.respond(to: request, origin: "a1"))
        }
        let login = #"{"AuthMethod":"ci","BearerToken":"{}"}"#
        let first = await send("/v1/acl/login", login, 1)
        let second = await send("/v1/acl/login", login, 1)
        #expect(first.status == 200 && first.body == second.body)
        #expect(access.identities.proofs == 1)
        let secret = first.text("SecretID")
        for _ in 1...2 { #expect(await send("/v1/acl/logout", "", 2, as: secret).short == "200 true") }
        #expect(await send("/v1/acl/logout", "", 3, as: secret).short == "403 ACL not found")
    }
}
