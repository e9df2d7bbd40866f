import APIFixtures
import Certificates
import ClusterAPI
import Foundation
import MeshCA
import Protocol
import TestSupport
import Testing

@Suite(.inBothRoles) struct ConnectTests {
    @Test func theRootsAreShownAsConsulShowsThem() async throws {
        let fixture = ConnectFixture().fixture
        let reply = await fixture.get("/v1/connect/ca/roots")
        #expect(reply.status == 200)
        #expect(reply["X-Consul-Index"] != nil)
        let body = try reply.object()
        let roots = try #require(body["Roots"] as? [[String: Any]])
        #expect(roots.count == 1)
        #expect(roots[0]["ID"] as? String == body["ActiveRootID"] as? String)
        #expect(roots[0]["Active"] as? Bool == true)
        #expect(roots[0]["PrivateKeyType"] as? String == "ec")
        let domain = try #require(body["TrustDomain"] as? String)
        #expect(domain == "\(roots[0]["ExternalTrustDomain"] as? String ?? "").consul")
        let pem = await fixture.get("/v1/connect/ca/roots?pem=true")
        #expect(pem["Content-Type"] == "application/pem-certificate-chain")
        #expect(pem.body == roots[0]["RootCert"] as? String)
        // The agent's endpoint returns the same roots.
        let agents = try await fixture.get("/v1/agent/connect/ca/roots").object()
        #expect(agents["ActiveRootID"] as? String == body["ActiveRootID"] as? String)
    }

    @Test func aBackupOfAnotherClusterLeavesTheMeshANewCA() async throws {
        // Both documents have the same index.
        let (mine, other) = (ConnectFixture(), ConnectFixture())
        for each in [mine, other] { #expect(await each.fixture.get("/v1/connect/ca/roots").status == 200) }
        let before = try #require(mine.authority.activeRoot)
        #expect(try await mine.authority.adoptRestoredState(after: before) == nil)
        let backup = try #require(other.fixture.cluster.currentView).registry
        mine.fixture.cluster.replace(backup)
        let root = try #require(try await mine.authority.adoptRestoredState(after: before))
        #expect(root != before && root != other.authority.activeRoot && root == mine.authority.activeRoot)
        // A backup with the same CA causes no message.
        #expect(await mine.fixture.put("/v1/snapshot", "state").short == "200 ")
    }

    @Test func aChainLeadsToTheServiceItself() async throws {
        let fixture = ConnectFixture().fixture
        let domain = try #require(try await fixture.get("/v1/connect/ca/roots").object()["TrustDomain"] as? String)
        let chain = await fixture.get("/v1/discovery-chain/web")
        #expect(chain["X-Consul-Index"] != nil)
        #expect(chain.body.contains(#""StartNode":"resolver:web.default.default.dc1""#))
        #expect(chain.body.contains(#""SNI":"web.default.dc1.internal.\#(domain)""#))
        let other = await fixture.ask(
            "POST", "/v1/discovery-chain/web", #"{"OverrideConnectTimeout":"7s","OverrideProtocol":"http"}"#)
        #expect(other.body.contains(#""Protocol":"http""#) && other.body.contains(#""ConnectTimeout":"7s""#))
        #expect(other.body.contains(#""CustomizationHash":""#) && !chain.body.contains("CustomizationHash"))
        #expect(await fixture.get("/v1/discovery-chain/").short == "400 Missing chain name")
        #expect(await fixture.put("/v1/discovery-chain/web", "{}").status == 405)
    }

    @Test func theConfigurationCanBeWrittenBackAsItIsRead() async throws {
        let fixture = ConnectFixture().fixture
        let before = await fixture.get("/v1/connect/ca/configuration")
        let config = try #require(try before.object()["Config"] as? [String: Any])
        #expect(config["LeafCertTTL"] as? String == "72h")
        #expect(config["IntermediateCertTTL"] as? String == "8760h")
        #expect(await fixture.put("/v1/connect/ca/configuration", before.body).short == "200 ")
        #expect(await fixture.get("/v1/connect/ca/configuration").body == before.body)
    }

    @Test func anotherKeyBringsAnotherRootAndIsNotShown() async throws {
        let fixture = ConnectFixture().fixture
        let old = try await fixture.get("/v1/connect/ca/roots").object()["ActiveRootID"] as? String
        let key = MeshKey().pem.replacingOccurrences(of: "\n", with: "\\n")
        let change = #"{"Provider":"consul","Config":{"PrivateKey":"\#(key)","LeafCertTTL":"1h"}}"#
        #expect(await fixture.put("/v1/connect/ca/configuration", change).short == "200 ")
        let roots = try await fixture.get("/v1/connect/ca/roots").object()
        #expect((roots["Roots"] as? [Any])?.count == 2)
        #expect(roots["ActiveRootID"] as? String != old)
        let shown = await fixture.get("/v1/connect/ca/configuration")
        #expect(shown.body.contains(#""PrivateKey":"hidden""#))
        #expect(shown.body.contains(#""LeafCertTTL":"1h""#))
        // Writing the shown configuration back changes nothing.
        #expect(await fixture.put("/v1/connect/ca/configuration", shown.body).short == "200 ")
        #expect((try await fixture.get("/v1/connect/ca/roots").object()["Roots"] as? [Any])?.count == 2)
    }

    @Test(arguments: [
        #"{"IntermediateCertTTL":"8760h","LeafCertTTL":"24h"}"#, #"{"LeafCertTTL":"90m","RotationPeriod":"2160h"}"#,
        #"{"CSRMaxConcurrent":"0","CSRMaxPerSecond":"7","PrivateKeyBits":"256"}"#, #"{"leaf_cert_ttl":"72h"}"#, "{}",
    ])
    func theConfigIsGivenBackAsItWasWritten(config: String) async throws {
        let fixture = ConnectFixture().fixture
        let change = #"{"Provider":"consul","Config":\#(config)"#
        #expect(await fixture.put("/v1/connect/ca/configuration", change + "}").short == "200 ")
        let shown = await fixture.get("/v1/connect/ca/configuration").body
        #expect(shown.hasPrefix(change + ","), "\(shown)")
        #expect(await fixture.put("/v1/connect/ca/configuration", shown).short == "200 ")
        #expect(await fixture.get("/v1/connect/ca/configuration").body == shown)
    }

    @Test func onlyATokenThatMayWriteTheKeySeesIt() async throws {
        let access = AccessFixture()
        _ = ConnectFixture(access.fixture)
        let management = await access.bootstrap()
        let writer = await access.token(#"operator = "write""#, by: management)
        let reader = await access.token(#"operator = "read""#, by: management)
        let (path, key) = ("connect/ca/configuration", MeshKey().pem.replacingOccurrences(of: "\n", with: "\\n"))
        let change = #"{"Provider":"consul","Config":{"PrivateKey":"\#(key)"}}"#
        #expect(await access.ask("PUT", path, change, as: writer).short == "200 ")
        let hidden = await access.ask("GET", path, as: reader).body
        #expect(hidden.contains(#""Config":{"PrivateKey":"hidden"}"#))
        #expect(await access.ask("PUT", path, hidden, as: writer).short == "200 ")
        #expect(await access.ask("GET", path, as: writer).body.contains(key))
    }

    @Test(arguments: [
        (#"{"Provider":"aws-pca"}"#, "Provider: \"aws-pca\" is not offered"),
        (#"{"Provider":"vault"}"#, "Address: must be the URL of Vault"),
        (
            #"{"Provider":"vault","Config":{"Address":"https://v","RootPKIPath":"r","Token":"hidden"}}"#,
            "Token: 'hidden' means the stored one"
        ),
        (#"{"Provider":"consul","Config":{"LeafCertTTL":"59m"}}"#, "LeafCertTTL: must be at least 1h"),
        (#"{"Provider":"consul","Config":{"LeafCertTTL":"x"}}"#, "Request decode failed: time: invalid duration \"x\""),
        (#"{"Provider":"consul","Config":{"PrivateKeyType":"rsa"}}"#, "PrivateKeyType: only \"ec\""),
        (#"{"Provider":"consul","Config":{"RootCert":"x"}}"#, "PrivateKey: missing"),
        (#"{"Config":{"CSRMaxPerSecond":"many"}}"#, "Request decode failed: json: cannot unmarshal string"),
        (#"{"State":{"a":"b"}}"#, "State: "),
    ])
    func whatIsWrongWithAConfigurationIsNamed(body: String, complaint: String) async throws {
        let reply = await ConnectFixture().fixture.put("/v1/connect/ca/configuration", body)
        #expect(reply.status == 400)
        #expect(reply.body.hasPrefix(complaint), "\(reply.body)")
    }

    @Test func aServiceGetsItsLeafFromItsAgent() async throws {
        let mesh = ConnectFixture()
        try await mesh.register("web")
        let first = await mesh.fixture.get("/v1/agent/connect/ca/leaf/web")
        #expect(first.status == 200)
        #expect(first["X-Cache"] == "MISS")
        let leaf = try first.object()
        let domain = try await mesh.fixture.get("/v1/connect/ca/roots").object()["TrustDomain"] as? String ?? ""
        #expect(leaf["ServiceURI"] as? String == "spiffe://\(domain)/ns/default/dc/dc1/svc/web")
        #expect((leaf["PrivateKeyPEM"] as? String)?.contains("PRIVATE KEY") == true)
        #expect("\(leaf["ModifyIndex"] ?? "")" == first["X-Consul-Index"])
        let again = await mesh.fixture.get("/v1/agent/connect/ca/leaf/web")
        #expect(again["X-Cache"] == "HIT")
        #expect(again.body == first.body)
        // If nothing changes, the wait time passes.
        let index = first["X-Consul-Index"] ?? ""
        #expect(await mesh.fixture.get("/v1/agent/connect/ca/leaf/web?index=\(index)&wait=20ms").body == first.body)
        let certificates = await mesh.fixture.get("/v1/agent/metrics/certificates").body
        #expect(certificates.contains(#""Kind":"leaf","Name":"web""#))
        await mesh.manager.stop()
    }

    @Test func theRightToWriteAServiceIsEnoughForItsLeaf() async throws {
        let access = AccessFixture()
        let mesh = ConnectFixture(access.fixture)
        let (id, management) = (mesh.fixture.cluster.identity.nodeUUID, await access.bootstrap())
        let node = #"{"Node":"s1","ID":"\#(id)","Address":"10.0.0.1"}"#
        #expect(await access.ask("PUT", "catalog/register", node, as: management).status == 200)
        let own = await access.token(#"service "traefik" { policy = "write" }"#, by: management)
        let leaf = await access.ask("GET", "agent/connect/ca/leaf/traefik", as: own)
        #expect(leaf.text("ServiceURI").hasSuffix("/svc/traefik"))
        // The agent has the leaf now, and gives it to nobody else.
        let reader = await access.token(#"service_prefix "" { policy = "read" }"#, by: management)
        let loud = await access.token(
            #"service_prefix "" { policy = "write" } service "traefik" { policy = "deny" }"#, by: management)
        #expect(await access.ask("GET", "agent/connect/ca/leaf/traefik", as: reader).status == 403)
        #expect(await access.ask("GET", "agent/connect/ca/leaf/TRAEFIK", as: loud).status == 403)
        #expect(try await mesh.sign("TRAEFIK", node: "s1", id: id, token: loud).0 == 403)
        // The server does not believe the agent.
        #expect(try await mesh.sign("traefik", node: "s1", id: id, token: own).0 == 200)
        for token in [nil, "", reader, "00000000-0000-4000-8000-00000000dead"] {
            #expect(try await mesh.sign("traefik", node: "s1", id: id, token: token).0 == 403)
        }
        #expect(try await mesh.sign("db", node: "s1", id: id, token: own).0 == 403)
        #expect(try await mesh.sign("a/b", node: "s1", id: id, token: management).0 == 400)
        await mesh.manager.stop()
    }

    @Test func anAgentGetsCertificatesForItsOwnNodesServicesAlone() async throws {
        let mesh = ConnectFixture()
        try await mesh.register("web")
        let id = mesh.fixture.cluster.identity.nodeUUID
        #expect(try await mesh.sign("web", node: "s1", id: id).0 == 200)
        #expect(try await mesh.sign("db", node: "s1", id: id).0 == 403)
        #expect(try await mesh.sign("web", node: "n2", id: id).0 == 403)
        // Another machine has taken over the node's name.
        #expect(try await mesh.sign("web", node: "s1", id: "00000000-0000-8000-8000-000000000002").0 == 403)
        let other = "spiffe://x.consul/ns/default/dc/dc1/svc/db"
        let refused = try await mesh.sign("web", node: "s1", id: id, request: MeshKey().request(uri: other))
        #expect(refused.0 == 400)
        #expect(refused.1.contains("it requests \(other), but may request only spiffe://"))
    }

    @Test func aSidecarGetsTheCertificateOfTheServiceBehindIt() async throws {
        let mesh = ConnectFixture()
        let id = mesh.fixture.cluster.identity.nodeUUID
        let service = #""Kind":"connect-proxy","Service":"p","Port":1,"Proxy":{"DestinationServiceName":"Web"}"#
        let body = #"{"Node":"s1","ID":"\#(id)","Address":"10.0.0.1","Service":{\#(service)}}"#
        #expect(await mesh.fixture.put("/v1/catalog/register", body).short == "200 true")
        #expect(try await mesh.sign("web", node: "s1", id: id).0 == 200)
        #expect(try await mesh.sign("p", node: "s1", id: id).0 == 403)
    }

    @Test func clientsAskTheirAgentAndNotTheCA() async throws {
        let reply = await ConnectFixture().fixture.put("/v1/internal/connect/sign", "{}")
        #expect(
            reply.short
                == "403 only agents can use this route: for the certificate of a service, use /v1/agent/connect/ca/leaf/"
        )
    }

    @Test func whereThereIsNoMeshItIsSaid() async throws {
        let text = "500 Connect must be enabled in order to use this endpoint"
        #expect(await APIFixture().get("/v1/connect/ca/roots").short == text)
        #expect(await APIFixture().get("/v1/agent/connect/ca/leaf/web").short == text)
    }

    // MARK: - Authorization

    private func authorize(_ fixture: APIFixture, _ source: String, domain: String? = nil) async throws -> (
        Bool, String
    ) {
        let roots = try await fixture.get("/v1/connect/ca/roots").object()
        let domain = domain ?? roots["TrustDomain"] as? String ?? ""
        let uri = "spiffe://\(domain)/ns/default/dc/dc1/svc/\(source)"
        let reply = await fixture.ask(
            "POST", "/v1/agent/connect/authorize", #"{"Target":"api","ClientCertURI":"\#(uri)","ClientCertSerial":""}"#)
        let answer = try reply.object()
        return (answer["Authorized"] as? Bool ?? false, answer["Reason"] as? String ?? "")
    }

    @Test func withoutAnIntentionNobodyMayConnect() async throws {
        let fixture = ConnectFixture().fixture
        #expect(try await self.authorize(fixture, "web").0 == false)
        #expect(await fixture.get("/v1/agent/connect/rules/api").body == #"{"Sources":{},"Others":false}"#)
        let stranger = try await self.authorize(fixture, "web", domain: "other.consul")
        #expect(stranger == (false, "Identity from an external trust domain: other.consul"))
    }

    @Test func aQuestionAboutNoServiceIsRefused() async throws {
        let fixture = ConnectFixture().fixture
        let path = "/v1/agent/connect/authorize"
        #expect(await fixture.ask("POST", path, "{}").short == "400 Target service must be specified")
        #expect(
            await fixture.ask("POST", path, #"{"Target":"api","ClientCertURI":"x"}"#).short
                == "400 ClientCertURI not a valid Connect identifier")
    }

    private func intend(_ fixture: APIFixture, _ sources: String) {
        var command = LogCommand()
        command.documentPut.kind = "service-intentions"
        command.documentPut.name = "api"
        command.documentPut.body = .init(#"{"Kind":"service-intentions","Name":"api","Sources":[\#(sources)]}"#.utf8)
        fixture.cluster.apply(command)
    }

    @Test func anIntentionLetsExactlyItsSourceIn() async throws {
        let fixture = ConnectFixture().fixture
        self.intend(fixture, #"{"Name":"web","Action":"allow"}"#)
        #expect(try await self.authorize(fixture, "web") == (true, "Matched L4 intention: web => api (allow)"))
        #expect(try await self.authorize(fixture, "db").0 == false)
        #expect(await fixture.get("/v1/agent/connect/rules/api").body == #"{"Sources":{"web":true},"Others":false}"#)
    }

    @Test func aDenialStandsBeforeALicenceForAll() async throws {
        let fixture = ConnectFixture().fixture
        self.intend(fixture, #"{"Name":"*","Action":"allow"},{"Name":"web","Action":"deny"}"#)
        #expect(try await self.authorize(fixture, "web").0 == false)
        #expect(try await self.authorize(fixture, "db").0)
        #expect(await fixture.get("/v1/agent/connect/rules/api").body == #"{"Sources":{"web":false},"Others":true}"#)
    }

    @Test func rulesAboutRequestsLetNoConnectionIn() async throws {
        let fixture = ConnectFixture().fixture
        self.intend(fixture, #"{"Name":"web","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/"}}]}"#)
        #expect(try await self.authorize(fixture, "web").0 == false)
        #expect(await fixture.get("/v1/agent/connect/rules/api").body == #"{"Sources":{"web":false},"Others":false}"#)
    }

    @Test func whoeverWaitsForTheRulesHearsOfAChange() async throws {
        let fixture = ConnectFixture().fixture
        self.intend(fixture, #"{"Name":"web","Action":"allow"}"#)
        let index = try #require(await fixture.get("/v1/agent/connect/rules/api")["X-Consul-Index"])
        async let next = fixture.get("/v1/agent/connect/rules/api?index=\(index)&wait=30s")
        #expect(await eventually { fixture.cluster.waiterCount > 0 })
        self.intend(fixture, #"{"Name":"web","Action":"deny"}"#)
        #expect(await next.body == #"{"Sources":{"web":false},"Others":false}"#)
    }
}
