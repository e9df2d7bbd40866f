import Diagnosis

/// The facts of a healthy cluster with the servers s1 (the leader), s2 and s3 and the agents a1 and a2. Tests break them.
struct Ward {
    var answers: [String: ServerAnswer] = [:]
    /// The servers that the asked node can't call.
    var unreached: [String: Observations.Outcome] = [:]
    var asked = "a1"

    static func address(_ server: String) -> String { "10.0.0.\(server.dropFirst()):8300" }

    init(servers: Int = 3, agents: Int = 2) {
        let names = (1...servers).map { "s\($0)" }
        let agents = (0..<agents).map { "a\($0 + 1)" }
        var catalog = CatalogFacts()
        catalog.nodes = (names + agents).map { .init(name: $0, host: "\($0).example", version: "0.4.0") }
        for name in names {
            var standing = ServerStatus(id: "id-\(name)", name: name)
            standing.members = names.map { .init(id: "id-\($0)", name: $0, address: Self.address($0), isVoter: true) }
            (standing.leader, standing.version, standing.uptime, standing.folder) = ("id-s1", "0.4.0", 60_000, "/data")
            standing.expectedVoters = servers
            var examination = Examination()
            examination.links = names.filter { $0 != name }.map {
                var link = LinkFacts(to: "id-\($0)")
                (link.answered, link.clock) = (40, 0)
                return link
            }
            (examination.catalog, examination.fastestSync) = (catalog, 1)
            if name == "s1" {
                examination.leases = agents
                examination.clocks = Dictionary(uniqueKeysWithValues: agents.map { ($0, 0) })
            }
            self.answers[name] = ServerAnswer(standing, examination)
            self.answers[name]?.seesServices = true
        }
    }

    mutating func standing(_ servers: String..., change: (inout ServerStatus) -> Void) {
        for name in servers {
            guard var standing = self.answers[name]?.standing else { continue }
            change(&standing)
            self.answers[name]?.standing = standing
        }
    }

    mutating func examination(_ server: String, change: (inout Examination) -> Void) {
        guard var examination = self.answers[server]?.examination else { return }
        change(&examination)
        self.answers[server]?.examination = examination
    }

    mutating func catalog(change: (inout CatalogFacts) -> Void) {
        for name in self.answers.keys {
            self.examination(name) { examination in
                guard var catalog = examination.catalog else { return }
                change(&catalog)
                examination.catalog = catalog
            }
        }
    }

    mutating func link(_ from: String, _ to: String, change: (inout LinkFacts) -> Void) {
        self.examination(from) { examination in
            for place in examination.links.indices where examination.links[place].to == "id-\(to)" {
                change(&examination.links[place])
            }
        }
    }

    mutating func cut(_ from: String, _ to: String, _ failure: CallFailure = CallFailure("no response in time")) {
        self.link(from, to) { ($0.answered, $0.clock, $0.failure) = (0, nil, failure) }
    }

    mutating func kill(_ server: String) {
        let failure = CallFailure("connection refused", isClosed: true)
        self.answers[server] = nil
        self.unreached[server] = .failed(failure)
        for other in self.answers.keys { self.cut(other, server, failure) }
    }

    mutating func loseLeader() { for name in self.answers.keys { self.answers[name]?.standing.leader = nil } }

    var seen: Observations {
        var seen = Observations(node: self.asked)
        for (name, answer) in self.answers { seen.outcomes[Self.address(name)] = .answered(answer) }
        for (name, outcome) in self.unreached { seen.outcomes[Self.address(name)] = outcome }
        return seen
    }

    var report: Report { Report(self.seen) }

    /// Each finding as `code subject,subject`.
    var found: [String] { self.report.findings.map { "\($0.code) \($0.subjects.joined(separator: ","))" } }
}
