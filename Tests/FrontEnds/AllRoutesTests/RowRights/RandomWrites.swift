import TestSupport

/// Makes requests from few names, so that they collide: by letter case, and by ids that are used twice.
struct RandomWrites {
    struct Write {
        var kind: String
        var method = "PUT"
        var target: String
        var body = ""
    }

    static let services = ["web", "Web", "db", "DB", "vault", "web-sidecar-proxy"]
    static let nodes = ["n1", "N1", "n2", "N2"]
    static let words = ["a", "A", "ab", "b"]
    private static let serviceIDs = ["x", "X", "y", "db", "x-sidecar-proxy"]
    private static let checkIDs = ["c", "C", "d", "service:x", "serfHealth", "SERFHEALTH"]
    private static let nodeIDs = [
        "", "", "", "aaaaaaaa-0000-4000-8000-000000000001", "AAAAAAAA-0000-4000-8000-000000000001",
    ]

    var random: SeededGenerator
    /// The ids of what exists, by kind of request, oldest first.
    var ids: [String: [String]] = [:]

    init(seed: UInt64) { self.random = SeededGenerator(seed: seed) }

    private mutating func any(_ names: [String]) -> String { self.random.pick(names) }
    private mutating func sometimes(_ percent: Int, _ text: String) -> String {
        self.random.chance(percent) ? text : ""
    }

    private mutating func id(of kind: String) -> String {
        self.ids[kind]?.suffix(4).randomElement(using: &self.random) ?? "bbbbbbbb-0000-4000-8000-000000000001"
    }

    // MARK: - The cluster

    mutating func ofCluster() -> Write {
        switch self.random.below(20) {
        case 0...6: return Write(kind: "register", target: "catalog/register", body: self.registration())
        case 7...8:
            let part = self.any([
                #""ServiceID":"x""#, #""ServiceID":"X""#, #""ServiceID":"y""#, #""CheckID":"C""#, #""CheckID":"d""#,
                #""CheckID":"""#,
            ])
            return Write(
                kind: "deregister", target: "catalog/deregister", body: #"{"Node":"\#(self.any(Self.nodes))",\#(part)}"#
            )
        case 9...13:
            let node = self.any(Self.nodes)
            let operations = (0...self.random.below(3)).map { _ in self.operation(on: node) }
            return Write(kind: "txn", target: "txn", body: "[\(operations.joined(separator: ","))]")
        case 14: return self.session()
        case 15...16: return self.intention()
        case 17: return self.entry()
        case 18: return self.query()
        default: return self.other()
        }
    }

    private mutating func node() -> String {
        let address = self.random.chance(85) ? "10.0.0.1" : "10.0.0.2"
        return
            #""Node":"\#(self.any(Self.nodes + ["n1", "n2"]))","ID":"\#(self.any(Self.nodeIDs))","Address":"\#(address)""#
    }

    private mutating func registration() -> String {
        var fields = self.random.chance(15) ? #""Node":"\#(self.any(Self.nodes))","SkipNodeUpdate":true"# : self.node()
        if !fields.contains("Skip") { fields += self.sometimes(50, #","SkipNodeUpdate":true"#) }
        fields += self.sometimes(15, #","TTL":"1h""#)
        if self.random.chance(65) { fields += #","Service":\#(self.service("Service"))"# }
        if self.random.chance(45) { fields += #","Check":\#(self.check(on: ""))"# }
        return "{\(fields)}"
    }

    private mutating func service(_ nameField: String, _ more: String = "") -> String {
        let proxy = #","Kind":"connect-proxy","Proxy":{"DestinationServiceName":"\#(self.any(Self.services))"}"#
        return #"{"ID":"\#(self.any(Self.serviceIDs + [""]))","\#(nameField)":"\#(self.any(Self.services))","#
            + #""Port":\#(1 + self.random.below(50))\#(more.isEmpty ? self.sometimes(15, proxy) : more)}"#
    }

    private mutating func check(on node: String) -> String {
        #"{"Node":"\#(node)","CheckID":"\#(self.any(Self.checkIDs))","ServiceID":"\#(self.any(["", "x", "X", "y", "db"]))","#
            + #""ServiceName":"\#(self.any(Self.services))","Status":"\#(self.any(["passing", "passing", "critical"]))","#
            + #""Notes":"\#(self.random.below(50))"}"#
    }

    private mutating func operation(on node: String) -> String {
        let verb = self.any(["set", "set", "set", "delete", "delete", "cas"])
        switch self.random.below(10) {
        case 0: return #"{"Node":{"Verb":"\#(verb)","Node":{\#(self.node())}}}"#
        case 1...4: return #"{"Service":{"Verb":"\#(verb)","Node":"\#(node)","Service":\#(self.service("Service"))}}"#
        case 5...7: return #"{"Check":{"Verb":"\#(verb)","Check":\#(self.check(on: node))}}"#
        case 8: return #"{"Session":{"Verb":"delete","Session":{"ID":"\#(self.id(of: "session"))"}}}"#
        default: return #"{"KV":{"Verb":"\#(self.any([verb, "delete-tree"]))","Key":"\#(self.any(Self.words))"}}"#
        }
    }

    private mutating func session() -> Write {
        if self.random.chance(50) { return Write(kind: "session", target: "session/destroy/\(self.id(of: "session"))") }
        let checks = self.sometimes(30, #""c""#)
        return Write(
            kind: "session", target: "session/create",
            body: #"{"Node":"\#(self.any(Self.nodes))","NodeChecks":[\#(checks)]}"#)
    }

    private mutating func intention() -> Write {
        let (source, destination) = (self.any(Self.services), self.any(Self.services + ["VAULT", "*"]))
        let body =
            #"{"SourceName":"\#(source)","DestinationName":"\#(destination)","Action":"\#(self.any(["allow", "deny"]))"}"#
        let (method, path) = self.random.pick([
            ("POST", ""), ("POST", ""), ("PUT", "/id"), ("PUT", "/id"), ("DELETE", "/id"), ("PUT", "/exact"),
            ("DELETE", "/exact"),
        ])
        let rest =
            path == "/id"
            ? "/" + self.id(of: "intention")
            : path + (path.isEmpty ? "" : "?source=\(source)&destination=\(destination)")
        return Write(kind: "intention", method: method, target: "connect/intentions" + rest, body: body)
    }

    private mutating func entry() -> Write {
        let (name, other) = (self.any(Self.services + ["VAULT"]), self.any(Self.services))
        let (kind, content) = self.random.pick([
            ("service-defaults", #""Meta":{"other":"\#(other)"}"#),
            ("service-resolver", #""Redirect":{"Service":"\#(other)"}"#),
            ("service-intentions", #""Sources":[{"Name":"\#(other)","Action":"allow"}]"#),
        ])
        if self.random.chance(25) { return Write(kind: "entry", method: "DELETE", target: "config/\(kind)/\(name)") }
        return Write(kind: "entry", target: "config", body: #"{"Kind":"\#(kind)","Name":"\#(name)",\#(content)}"#)
    }

    private mutating func query() -> Write {
        let method = self.any(["POST", "POST", "PUT", "DELETE"])
        return Write(
            kind: "query", method: method, target: method == "POST" ? "query" : "query/\(self.id(of: "query"))",
            body: #"{"Name":"\#(self.any(Self.words))","Service":{"Service":"\#(self.any(Self.services))"}}"#)
    }

    private mutating func other() -> Write {
        let word = self.any(Self.words)
        let coordinate = #""Coord":{"Error":1,"Height":0.\#(1 + self.random.below(9)),"Vec":[0,0,0,0,0,0,0,0]}"#
        let node = self.any(Self.nodes)
        return self.random.pick([
            Write(kind: "other", target: "kv/\(word)", body: node),
            Write(kind: "other", method: "DELETE", target: "kv/\(word)?recurse"),
            Write(kind: "other", target: "event/fire/\(word)"),
            Write(kind: "other", target: "coordinate/update", body: #"{"Node":"\#(node)",\#(coordinate)}"#),
        ])
    }

    // MARK: - The agent's own API

    mutating func ofAgent() -> Write {
        let (service, check) = (self.any(Self.serviceIDs), self.any(Self.checkIDs + ["_service_maintenance:x"]))
        switch self.random.below(12) {
        case 0...4:
            var more = self.random.chance(60) ? #","Check":\#(self.definition("CheckID", ""))"# : ""
            if self.random.chance(35) {
                let own = self.any([
                    "", "", #""Name":"vault""#, #""Proxy":{"DestinationServiceName":"db"}"#,
                    #""Check":{"CheckID":"c","TTL":"1h"}"#,
                ])
                more += #","Connect":{"SidecarService":{\#(own)}}"#
            }
            let target = "agent/service/register" + self.sometimes(30, "?replace-existing-checks")
            return Write(kind: "register", target: target, body: self.service("Name", more))
        case 5...6: return Write(kind: "deregister", target: "agent/service/deregister/\(service)")
        case 7: return Write(kind: "deregister", target: "agent/check/deregister/\(check)")
        case 8...9:
            let owner = self.sometimes(75, #","ServiceID":"\#(service)""#)
            return Write(kind: "check", target: "agent/check/register", body: self.definition("ID", owner))
        case 10: return Write(kind: "check", target: "agent/check/\(self.any(["pass", "warn"]))/\(check)")
        default:
            return Write(kind: "check", target: "agent/service/maintenance/\(service)?enable=\(self.random.chance(70))")
        }
    }

    private mutating func definition(_ idField: String, _ more: String) -> String {
        let id = self.any(["c", "c", "C", "d", "d", "service:x", "SERFHEALTH", "_SERVICE_MAINTENANCE:x"])
        return #"{"\#(idField)":"\#(id)","Name":"n","TTL":"1h","Notes":"\#(self.random.below(50))"\#(more)}"#
    }
}
