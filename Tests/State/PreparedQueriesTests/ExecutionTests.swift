import FoundationEssentials
import PreparedQueries
import Protocol
import Registry
import Testing

struct ExecutionTests {
    private func shelf() throws -> Shelf {
        var shelf = Shelf()
        try shelf.instance(of: "web", on: "a", tags: ["v1", "Blue"], nodeMeta: ["rack": "1"], meta: ["zone": "x"])
        try shelf.instance(of: "web", on: "b", "warning", tags: ["V2"], nodeMeta: ["rack": "2"])
        try shelf.instance(of: "web", on: "c", "critical")
        return shelf
    }

    @Test func healthDecidesUnlessACheckIsPassedOver() throws {
        let shelf = try self.shelf()
        #expect(shelf.nodes { _ in } == ["a", "b"])
        #expect(shelf.nodes { $0.onlyPassing = true } == ["a"])
        #expect(shelf.nodes { ($0.onlyPassing, $0.ignoredChecks) = (true, ["check"]) } == ["a", "b", "c"])
        #expect(shelf.nodes { $0.ignoredChecks = ["other"] } == ["a", "b"])
        #expect(shelf.nodes { $0.name = "none" } == [])
    }

    @Test func tagsMustBeThereOrMustNot() throws {
        let shelf = try self.shelf()
        #expect(shelf.nodes { $0.tags = ["v1", "BLUE"] } == ["a"])
        #expect(shelf.nodes { $0.tags = ["!v1"] } == ["b"])
        #expect(shelf.nodes { $0.tags = ["v2", "!blue"] } == ["b"])
        #expect(shelf.nodes { $0.tags = ["v1", "v2"] } == [])
        #expect(shelf.nodes { $0.tags = [] } == ["a", "b"])
    }

    @Test func metadataOfNodeAndServiceMustFit() throws {
        let shelf = try self.shelf()
        #expect(shelf.nodes { $0.nodeMeta = ["rack": "2"] } == ["b"])
        #expect(shelf.nodes { $0.serviceMeta = ["zone": "x"] } == ["a"])
        #expect(shelf.nodes { ($0.nodeMeta, $0.serviceMeta) = (["rack": "2"], ["zone": "x"]) } == [])
    }

    @Test func theMeshHasTheProxiesBeforeAServiceAndWhatNeedsNone() throws {
        var shelf = try self.shelf()
        for (name, destination) in [("web-proxy", "Web"), ("db-proxy", "db")] {
            try shelf.instance(of: name, on: "d") { service in
                service.kind = "connect-proxy"
                service.proxyJson = .init(#"{"DestinationServiceName":"\#(destination)"}"#.utf8)
            }
        }
        try shelf.instance(of: "web", on: "e") { $0.connectJson = .init(#"{"Native":true}"#.utf8) }
        #expect(shelf.nodes { $0.connect = true } == ["d", "e"])
        var service = PreparedQuery.Service()
        service.name = "web"
        #expect(shelf.registry.instances(for: service, connect: true).map(\.service.name) == ["web-proxy", "web"])
    }

    @Test func theNodesOwnInstanceComesFirst() throws {
        let registry = try self.shelf().registry
        var service = PreparedQuery.Service()
        service.name = "web"
        let instances = registry.instances(for: service)
        #expect(registry.sorted(instances, near: "B").map(\.node.name) == ["b", "a"])
        #expect(registry.sorted(instances, near: "none") == instances)
        #expect(registry.sorted([], near: "a").isEmpty)
    }

    @Test func theAskersWishCountsBeforeTheQuerysOwn() {
        var query = PreparedQuery()
        #expect(query.near(agent: "me") { "client" } == "")
        query.service.near = "_agent"
        #expect(query.near(agent: "me") { "" } == "me" && query.near("other", agent: "me") { "" } == "other")
        query.service.near = "_ip"
        #expect(query.near(agent: "me") { "client" } == "client" && query.near("_agent", agent: "me") { "" } == "me")
    }
}
