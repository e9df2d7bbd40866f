import JSON
import PreparedQueries
import Protocol
import Registry
import TestSupport
import Units

// Says whether a token may have made a change, from the rows before and after it, as
// docs/reference/access-control.md describes it. It uses nothing of AccessPolicy.

struct Right: Hashable, CustomStringConvertible {
    /// The word of the rule, or `intentions`.
    var kind: String
    var name: String
    /// 1 to read, 2 to write.
    var level = 2

    init(_ kind: String, _ name: String, level: Int = 2) { (self.kind, self.name, self.level) = (kind, name, level) }

    var description: String { "\(self.kind):\(PlainRules.levels[self.level]) \(self.name)" }
}

/// The rules of one token. No two of them have the same kind, form and spelling.
struct PlainRules {
    struct Rule {
        var right: Right
        var isPrefix: Bool
        /// Only for services.
        var intentions: Int
    }

    static let levels = ["deny", "read", "write"]
    var rules: [Rule] = []

    init(_ random: inout SeededGenerator) {
        let names = [
            "service": RandomWrites.services, "node": RandomWrites.nodes + ["s1", "S1"], "session": RandomWrites.nodes,
            "query": RandomWrites.words, "event": RandomWrites.words, "key": RandomWrites.words,
        ]
        for (kind, names) in names.sorted(by: { $0.key < $1.key }) {
            let isWide = random.chance(kind == "node" ? 25 : 50)
            if isWide { self.rules.append(Rule(right: Right(kind, ""), isPrefix: true, intentions: 2)) }
            for name in names where random.chance(30) {
                let level = random.pick(isWide ? [0, 1, 2] : [0, 1, 2, 2, 2, 2, 2, 2])
                self.rules.append(
                    Rule(
                        right: Right(kind, name, level: level), isPrefix: random.chance(30),
                        intentions: random.pick([level, level, 1])))
            }
        }
    }

    var text: String {
        self.rules.map { rule in
            let intentions = rule.right.kind == "service" ? #" intentions = "\#(Self.levels[rule.intentions])""# : ""
            return #"\#(rule.right.kind)\#(rule.isPrefix ? "_prefix" : "") "\#(rule.right.name)" "#
                + #"{ policy = "\#(Self.levels[rule.right.level])"\#(intentions) }"#
        }.joined(separator: "\n")
    }

    func has(_ right: Right) -> Bool {
        let isForIntentions = right.kind == "intentions"
        let rules = self.rules.filter { $0.right.kind == (isForIntentions ? "service" : right.kind) }
        let level = { (rule: Rule) in isForIntentions ? rule.intentions : rule.right.level }
        if isForIntentions, right.name == "*" {
            return rules.contains { $0.right.name.isEmpty } && rules.allSatisfy { level($0) == 2 }
        }
        let fold = { (name: String) in ["key", "event"].contains(right.kind) ? name : name.lowercased() }
        let matching = rules.filter {
            $0.isPrefix ? fold(right.name).hasPrefix(fold($0.right.name)) : fold(right.name) == fold($0.right.name)
        }
        let precision = { (rule: Rule) in rule.isPrefix ? rule.right.name.count : Int.max }
        let best = matching.map(precision).max()
        return (matching.filter { precision($0) == best }.map(level).min() ?? 0) >= right.level
    }
}

/// The rows of a state, by their places.
struct OwnedRows {
    struct Row {
        /// Differs if the row does.
        var version: [UInt8]
        var owner: Right
        /// What it needs besides to write the row like this.
        var further: [Right] = []
        /// Each of these is enough to remove it, too.
        var removers: [Right] = []
    }

    var rows: [String: Row] = [:]

    init() {}

    init(_ registry: Registry) {
        for node in registry.allNodes().value {
            let place = node.name.lowercased()
            self.add("node \(place)", node.modifyIndex, Right("node", node.name))
            let services = registry.services(onNode: node.name)
            let checks = registry.checks(onNode: node.name).value
            self.add(services.map(\.message), checks.map(\.message), on: node.name, as: "")
            // The sessions of registrations with a TTL count as their leases.
            for session in registry.sessions(onNode: node.name).value where session.name != "registration" {
                let bound = (session.nodeChecks + session.serviceChecks)
                    .compactMap { self.rows["check \(place)/\($0.lowercased())"]?.owner }
                self.add("session \(session.id)", 0, Right("session", node.name), [Right("node", node.name)] + bound)
            }
        }
        for lease in registry.documents("lease").value {
            guard let leased = self.rows["service \(lease.name)"] ?? self.rows["node \(lease.name)"] else { continue }
            self.add("lease \(lease.name)", lease.modifyIndex, leased.owner, leased.removers)
        }
        for entry in registry.kvEntries(prefix: ByteKey([])).value {
            self.add("key \(entry.key)", entry.modifyIndex, Right("key", entry.key.description))
        }
        for found in registry.coordinates().value {
            self.rows["coordinate \(found.node.lowercased())"] = Row(
                version: Array("\(found.coordinate.height)".utf8), owner: Right("node", found.node))
        }
        for query in registry.documents(PreparedQuery.kind).value {
            self.add("query \(query.name)", query.modifyIndex, Right("query", query.alias))
        }
        for event in registry.documents("event").value {
            self.add("event \(event.name)", 0, Right("event", Self.field(event.body, "Name") ?? ""))
        }
        for kind in ["service-defaults", "service-resolver", "service-intentions"] {
            for entry in registry.documents(kind).value {
                let place = "\(kind) \(entry.name)"
                self.add(
                    place, entry.modifyIndex, Right(kind == "service-intentions" ? "intentions" : "service", entry.name)
                )
                guard let other = Self.field(entry.body, "Redirect", "Service") else { continue }
                self.rows[place]?.further = [Right("service", other, level: 1)]
            }
        }
    }

    /// - Parameter mark: "" for the catalog, which has one row for all spellings of an id. An agent keeps them apart.
    mutating func add(_ services: [LogService], _ checks: [LogCheck], on node: String, as mark: String) {
        let place = { (id: String) in "\(node.lowercased())/\(mark.isEmpty ? id.lowercased() : id)" }
        for service in services {
            let destination = Self.field([UInt8](service.proxyJson), "DestinationServiceName").map {
                [Right("service", $0)]
            }
            // At an agent, a sidecar goes with its service.
            let removers = node == "s1" ? destination ?? [] : [Right("node", node)]
            self.rows["\(mark)service \(place(service.id))"] = Row(
                version: Array("\(service.id) \(service.name) \(service.port) \(destination ?? [])".utf8),
                owner: Right("service", service.name), further: destination ?? [], removers: removers)
        }
        for check in checks {
            let service = self.rows["\(mark)service \(place(check.serviceID))"]
            var row = Row(
                version: Array("\(check.id) \(check.serviceID) \(service?.owner.name ?? "") \(check.notes)".utf8),
                owner: service?.owner ?? Right("node", node), removers: service?.removers ?? [])
            // An alias changes its status by itself.
            if check.type != "alias" { row.version += check.status.utf8 }
            self.rows["\(mark)check \(place(check.id))"] = row
        }
    }

    private mutating func add(_ place: String, _ index: UInt64, _ owner: Right, _ removers: [Right] = []) {
        self.rows[place] = Row(version: Array("\(index)".utf8), owner: owner, removers: removers)
    }

    private static func field(_ json: [UInt8], _ path: String...) -> String? {
        path.reduce(try? JSONValue.parse(json)) { $0?.fields[$1] }?.text
    }

    /// The places of the rows that differ.
    func differences(to after: OwnedRows) -> [String] {
        Set(self.rows.keys).union(after.rows.keys).filter { self.rows[$0]?.version != after.rows[$0]?.version }.sorted()
    }

    /// The differences that a token with these rules must not have made.
    func trespasses(to after: OwnedRows, by rules: PlainRules) -> [String] {
        self.differences(to: after).compactMap { place in
            let (stored, written) = (self.rows[place], after.rows[place])
            if let stored, !rules.has(stored.owner) {
                let mayRemove = written == nil && stored.removers.contains { rules.has($0) }
                if !mayRemove { return "\(place) belonged to \(stored.owner)" }
            }
            let lacking = written.flatMap { ([$0.owner] + $0.further).first { !rules.has($0) } }
            return lacking.map { "\(place) needs \($0)" }
        }
    }
}
