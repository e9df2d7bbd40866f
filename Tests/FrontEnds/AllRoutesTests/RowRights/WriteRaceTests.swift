import APIFixtures
import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import TestSupport
import Testing
import Units

/// The first write of each pair is still under way when a server checks the second.
@Suite(.inOneRole("only servers check writes")) struct WriteRaceTests {
    private typealias Write = (target: String, body: String)

    private let access = AccessFixture()
    private let root: String
    private let web: String
    private var cluster: FakeCluster { self.access.fixture.cluster }

    init() async {
        self.root = await self.access.bootstrap()
        let rules =
            #"service "web" { policy = "write" } node "mine" { policy = "write" } query "web" { policy = "write" }"#
        self.web = await self.access.token(rules, by: self.root)
        _ = await self.put(Self.service("web", id: "w", #","Check":{"CheckID":"old","ServiceID":"w"}"#), self.root)
    }

    private func put(_ write: Write, _ token: String) async -> Reply {
        await self.access.ask("PUT", write.target, write.body, as: token)
    }

    private static func register(_ rest: String) -> Write {
        ("catalog/register", #"{"Node":"n1","Address":"10.0.0.1"\#(rest)}"#)
    }

    private static func service(_ name: String, id: String, _ rest: String = "") -> Write {
        self.register(#","Service":{"ID":"\#(id)","Service":"\#(name)"}\#(rest)"#)
    }

    private static func node(_ name: String) -> Write {
        ("catalog/register", #"{"Node":"\#(name)","Address":"10.0.0.2","ID":"11111111-2222-3333-4444-555555555555"}"#)
    }

    private static func operation(_ verb: String, _ service: String) -> Write {
        ("txn", #"[{"Service":{"Verb":"\#(verb)","Node":"n1","Service":\#(service)}}]"#)
    }

    private static let removal: Write = ("catalog/deregister", #"{"Node":"n1","ServiceID":"w"}"#)
    private static let races: [(first: Write, second: Write)] = [
        (Self.service("db", id: "x"), Self.service("web", id: "X")),
        (Self.service("db", id: "x"), Self.operation("set", #"{"ID":"x","Service":"web"}"#)),
        (Self.service("db", id: "x"), Self.operation("delete", #"{"ID":"x","Service":"web"}"#)),
        (Self.service("db", id: "w"), Self.removal),
        (Self.service("db", id: "w"), Self.register(#","Check":{"CheckID":"c","ServiceID":"w"}"#)),
        (Self.register(#","Check":{"CheckID":"c"}"#), Self.register(#","Check":{"CheckID":"c","ServiceID":"w"}"#)),
        (Self.node("other"), Self.node("mine")),
    ]

    @Test("The second write does not reach the row of the first", arguments: 0..<7)
    func taken(number: Int) async {
        self.cluster.holdWrites()
        #expect(await self.put(Self.races[number].first, self.root).status == 200)
        let index = self.cluster.committed.appliedIndex
        let reply = await self.put(Self.races[number].second, self.web)
        #expect(reply.status == 403 && reply.body.contains("lacks permission"), "\(reply.short)")
        #expect(self.cluster.lateRefusals == 1 && self.cluster.committed.appliedIndex == index)
    }

    @Test("A query that is being renamed is not changed by the right for its old name", arguments: ["PUT", "DELETE"])
    func query(method: String) async {
        func named(_ name: String) -> String { #"{"Name":"\#(name)","Service":{"Service":"web"}}"# }
        let target = "query/" + (await self.access.ask("POST", "query", named("web"), as: self.web).text("ID"))
        self.cluster.holdWrites()
        #expect(await self.put((target, named("db")), self.root).status == 200)
        #expect(await self.access.ask(method, target, named("web"), as: self.web).status == 403)
    }

    @Test func twoCreatorsOfAKeyWithALeadingSlashDoNotBothGetItsLock() async {
        var sessions: [String] = []
        for _ in 0..<2 {
            sessions.append(await self.put(("session/create", #"{"Node":"n1","NodeChecks":[]}"#), self.root).text("ID"))
        }
        self.cluster.holdWrites()
        #expect(await self.put(("kv/app/k?acquire=\(sessions[0])", ""), self.root).body == "true")
        #expect(await self.put(("kv//app/k?acquire=\(sessions[1])", ""), self.root).body == "false")
        #expect(await self.put(("kv//other/k?acquire=\(sessions[1])", ""), self.root).body == "true")
    }

    @Test("A token may register and remove its row many times at once")
    func sameOwner() async {
        self.cluster.holdWrites()
        let writes = [
            Self.service("web", id: "x"), Self.service("web", id: "x"), Self.removal, Self.removal,
            ("catalog/deregister", #"{"Node":"n1","CheckID":"old"}"#), Self.operation("delete", #"{"ID":"w"}"#),
        ]
        for write in writes { #expect(await self.put(write, self.web).status == 200, "\(write)") }
    }

    @Test("A node's own write needs a token for a row that has come since, and its name must still be its own")
    func ownWrites() async {
        var envelope = LogEnvelope()
        (envelope.identity, envelope.originNode) = ("n1", 7)
        envelope.command.register.node.name = "n1"
        (envelope.command.register.service.id, envelope.command.register.service.name) = ("x", "web")
        let server = WriteAuthor(.server, token: "", caller: nil)
        let agent = WriteAuthor(.agent, token: self.web, caller: self.access.fixture.callers.known(self.web))
        func refusals() -> [String] {
            [server, agent].map { $0.refusal(of: envelope, in: self.cluster.committed) ?? "" }
        }
        #expect(refusals()[1].contains("only its own node"))
        let own = #"{"Node":"n1","Address":"10.0.0.1","ID":"\#(NodeID(7).uuid)"}"#
        _ = await self.put(("catalog/register", own), self.root)
        #expect(refusals() == ["", ""])
        _ = await self.put(Self.service("db", id: "x"), self.root)
        #expect(refusals()[0] == "ACL not found" && refusals()[1].hasSuffix(#"'service:write' on "db""#))
        _ = await self.put(Self.node("n1"), self.root)
        #expect(refusals()[1].contains("only its own node"))
    }

    @Test("The leader tells from a forwarded write who has sent it")
    func standing() {
        var envelope = LogEnvelope()
        for (identity, origin, standing) in [("accessor", 1, .client), ("s1", 1, .server), ("s1", 2, .agent)]
            as [(String, UInt64, WriterRole)]
        {
            (envelope.identity, envelope.originNode) = (identity, origin)
            #expect(WriterRole(of: envelope, forwardedBy: "s1", id: NodeID(1)) == standing)
        }
    }
}
