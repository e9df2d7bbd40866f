import APIFixtures
import ClusterAPI
import LocalAgent
import Protocol
import Registry
import TestSupport
import Testing

/// What the property tests can't see: that the smallest tokens are enough, and what happens between the check and the change.
@Suite(.inOneRole("servers check the writes to the cluster, and `AgentFixture` has both ways of an agent's own"))
struct RowRightsTests {
    private static let web = #"service "web" { policy = "write" }"#
    private static let node = #""Node":"n1","Address":"10.0.0.1""#

    @Test(
        "A service identity registers, changes and removes its service with checks and a sidecar",
        arguments: [false, true])
    func serviceIdentity(isServer: Bool) async throws {
        let fixture = try await AgentFixture(isServer: isServer)
        let web = await fixture.put("acl/token", #"{"ServiceIdentities":[{"ServiceName":"web"}]}"#, as: fixture.root)
            .text(
                "SecretID")
        let service = #"{"ID":"Web-1","Name":"web","Port":80,"Check":{"TTL":"1h"},"Connect":{"SidecarService":{}}}"#
        for (target, body) in [
            ("service/register", service), ("service/register?replace-existing-checks", service),
            ("check/register", #"{"Name":"db is up","ServiceID":"Web-1","AliasNode":"n1","AliasService":"db"}"#),
            ("check/pass/service:Web-1", ""), ("service/maintenance/Web-1?enable=true", ""),
        ] {
            #expect(await fixture.put("agent/" + target, body, as: web).short == "200 ", "\(target)")
        }
        #expect(fixture.link.registry.checks(onNode: "s1").value.count == 5)
        // The sidecar goes with its service.
        #expect(await fixture.put("agent/service/deregister/Web-1", as: fixture.token(Self.web)).status == 200)
        #expect(fixture.link.registry.services(onNode: "s1").isEmpty)
        await fixture.agent.stop()
    }

    @Test("A sidecar needs the right for its own name, from the request or from its own token")
    func sidecarToken() async throws {
        let fixture = try await AgentFixture()
        let web = await fixture.token(Self.web)
        let proxy = await fixture.token(Self.web + #" service "web-sidecar-proxy" { policy = "write" }"#)
        for (token, status) in [("", 403), (proxy, 200)] {
            let service = #"{"Name":"web","Port":80,"Connect":{"SidecarService":{"Token":"\#(token)"}}}"#
            #expect(await fixture.put("agent/service/register", service, as: web).status == status)
        }
        await fixture.agent.stop()
    }

    @Test("An alias check needs the right to read its target")
    func aliases() async throws {
        let fixture = try await AgentFixture()
        for name in ["web", "db", "api"] {
            _ = await fixture.put("agent/service/register", #"{"ID":"\#(name)-1","Name":"\#(name)"}"#, as: fixture.root)
        }
        let web = await fixture.token(Self.web + #" service "api" { policy = "read" } node "s1" { policy = "read" }"#)
        for (node, service, status) in [
            ("", "api-1", 200), ("", "db-1", 403), ("", "later", 403), ("s1", "api-1", 200), ("s1", "db-1", 403),
            ("s1", "", 200), ("n1", "", 403),
        ] {
            let check = #"{"Name":"a","ServiceID":"web-1","AliasNode":"\#(node)","AliasService":"\#(service)"}"#
            #expect(await fixture.put("agent/check/register", check, as: web).status == status, "\(node) \(service)")
        }
        await fixture.agent.stop()
    }

    @Test(
        "An id that another service has in the catalog can't be taken or removed through the agent",
        arguments: [false, true])
    func rowsByHand(isServer: Bool) async throws {
        let fixture = try await AgentFixture(isServer: isServer)
        let web = await fixture.token(Self.web)
        let db = #"{"Node":"s1","SkipNodeUpdate":true,"Service":{"ID":"db-1","Service":"db"}}"#
        #expect(await fixture.put("catalog/register", db, as: fixture.root).status == 200)
        let taken = await fixture.put("agent/service/register", #"{"ID":"DB-1","Name":"web"}"#, as: web)
        #expect(taken.status == 403 && taken.body.contains("service:write"))
        #expect(await fixture.put("agent/service/deregister/DB-1", as: web).status == 200)
        #expect(await fixture.agent.state().services.isEmpty)
        #expect(fixture.link.registry.services(onNode: "s1").map(\.name) == ["db"])
        await fixture.agent.stop()
    }

    @Test("A transaction may use what its earlier operations have written")
    func earlierOperations() async {
        let access = AccessFixture()
        let root = await access.bootstrap()
        let web = await access.token(Self.web, by: root)
        _ = await access.ask("PUT", "catalog/register", "{\(Self.node)}", as: root)
        let service = #"{"Service":{"Verb":"set","Node":"n1","Service":{"ID":"x","Service":"web"}}}"#
        let check = #"{"Check":{"Verb":"set","Check":{"Node":"N1","CheckID":"c","ServiceID":"X","ServiceName":"web"}}}"#
        #expect(await access.ask("PUT", "txn", "[\(check)]", as: web).body.contains("Unknown service ID 'X'"))
        #expect(await access.ask("PUT", "txn", "[\(service),\(check)]", as: web).status == 200)
        let lease = check.replacing(#""c""#, with: #""SerfHealth""#)
        #expect(await access.ask("PUT", "txn", "[\(lease)]", as: web).body.contains("'node:write'"))
    }

    @Test("Rows are looked up in the newest state, and a token without the node's right sends no node")
    func gap() async throws {
        let access = AccessFixture()
        let (root, cluster) = (await access.bootstrap(), access.fixture.cluster)
        let web = await access.token(Self.web + #" key "a" { policy = "write" }"#, by: root)
        _ = await access.ask("PUT", "catalog/register", "{\(Self.node)}", as: root)
        #expect(await access.ask("PUT", "kv/a", as: web).status == 200)
        let reads = cluster.views.count
        #expect(await access.ask("PUT", "txn", #"[{"KV":{"Verb":"set","Key":"a"}}]"#, as: web).status == 200)
        #expect(cluster.views.count == reads)
        let service = #"{\#(Self.node),"Service":{"Service":"web"}}"#
        #expect(await access.ask("PUT", "catalog/register", service, as: web).status == 200)
        #expect(cluster.views.dropFirst(reads) == [.default])
        // The same command, if the node's removal had come first.
        let command = try #require(cluster.proposals.last)
        _ = await access.ask("PUT", "catalog/deregister", #"{"Node":"n1"}"#, as: root)
        cluster.apply(command)
        #expect(cluster.currentView?.registry.allNodes().value.isEmpty == true)
    }

    @Test("No certificate has a name that a parser of URIs would read as another one")
    func namesInCertificates() async throws {
        let access = AccessFixture()
        let mesh = ConnectFixture(access.fixture)
        let (id, root) = (mesh.fixture.cluster.identity.nodeUUID, await access.bootstrap())
        for (name, status) in [("vault", 200), ("vault?", 400), ("vault#", 400), ("vaul%74", 400), ("a/../vault", 400)]
        {
            let body = #"{"Node":"s1","ID":"\#(id)","Address":"10.0.0.1","Service":{"Service":"\#(name)"}}"#
            #expect(await access.ask("PUT", "catalog/register", body, as: root).status == 200)
            #expect(try await mesh.sign(name, node: "s1", id: id).0 == status, "\(name)")
        }
    }
}
