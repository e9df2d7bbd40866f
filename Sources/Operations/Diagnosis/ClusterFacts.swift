/// The observations of all nodes, joined into one view of the cluster. The rules in `Rules/` are its extensions.
struct ClusterFacts {
    struct Server {
        let member: ServerStatus.Member
        /// The status, from the server itself, or through another one.
        var standing: ServerStatus?
        var examination: Examination?
        /// True if some node has heard from it.
        var isAlive: Bool = false
        var failure: CallFailure?

        var name: String { self.member.name }
        var host: String { Words.host(of: self.member.address) }
        var isStarved: Bool { self.examination?.stalled ?? 0 >= Examination.starved }
        var isOverloaded: Bool { self.examination?.load ?? 0 >= 4 }

        func link(to other: Server) -> LinkFacts? { self.examination?.links.first { $0.to == other.member.id } }
    }

    let seen: Observations
    /// The servers, in the order of their names. Empty if no server has told them.
    let servers: [Server]
    let hasLeader: Bool
    let leader: Server?
    /// The catalog from the server with the newest state.
    let catalog: CatalogFacts?
    /// The client agents in the catalog.
    let agents: [CatalogFacts.Node]
    /// The troubles, by the names of the nodes.
    let troubles: [String: [Trouble]]
    private let hosts: [String: String]

    init(_ seen: Observations) {
        let answers: [ServerAnswer] = seen.answers
        let links: [LinkFacts] = answers.flatMap { $0.examination?.links ?? [] }
        let standings: [ServerStatus] = answers.map(\.standing) + links.compactMap(\.standing)
        func rank(_ it: ServerStatus) -> (Int, UInt64, UInt64, Int) {
            (it.leader == nil ? 0 : 1, it.term, it.applied, it.members.count)
        }
        let newest: ServerStatus? = standings.max { rank($0) < rank($1) }
        self.seen = seen
        self.servers = (newest?.members ?? []).sorted { $0.name < $1.name }.map { member in
            var server: Server = .init(member: member)
            let calls: [LinkFacts] = links.filter { $0.to == member.id }
            server.standing = standings.first { $0.id == member.id }
            server.examination = answers.first { $0.standing.id == member.id }?.examination
            server.failure = calls.lazy.compactMap(\.failure).first
            switch seen.outcomes[member.address] {
            case .failed(let failure): server.failure = server.failure ?? failure
            case .answered, nil: break
            }
            server.isAlive =
                server.standing != nil || calls.contains { $0.answered > 0 || $0.callsBack }
                || newest?.leader == member.id
            return server
        }
        self.leader = self.servers.first { $0.member.id == newest?.leader }
        self.hasLeader = newest?.leader != nil
        self.catalog =
            answers.filter { $0.examination?.catalog != nil }.max { $0.standing.applied < $1.standing.applied }?
            .examination?.catalog
        let names: Set<String> = Set(self.servers.map(\.name))
        self.agents = self.catalog?.nodes.filter { !names.contains($0.name) } ?? []
        var troubles: [String: [Trouble]] = [:]
        for answer in answers { troubles.merge(answer.examination?.troubles ?? [:], uniquingKeysWith: +) }
        // The node's own list is newer than the one that it has told its server. Only servers check tokens.
        if let own = seen.troubles {
            let checked: [Trouble.Kind] = [.ownTokenRefused, .clientTokenRefused]
            troubles[seen.node] = own + (troubles[seen.node] ?? []).filter { checked.contains($0.kind) }
        }
        self.troubles = troubles
        let hosts: [(String, String)] = self.servers.map { ($0.name, $0.host) } + self.agents.map { ($0.name, $0.host) }
        self.hosts = Dictionary(hosts) { first, _ in first }
    }

    var voters: [Server] { self.servers.filter(\.member.isVoter) }

    /// The servers that the asked node could not call, in the order of their addresses.
    var failedCalls: [(address: String, failure: CallFailure)] {
        self.seen.outcomes.sorted { $0.key < $1.key }.compactMap { address, outcome in
            if case .failed(let failure) = outcome { (address, failure) } else { nil }
        }
    }

    /// A line that runs the command on these nodes.
    func command(_ command: String, on nodes: [String]) -> String {
        Words.command(command, on: nodes.map { self.hosts[$0] ?? $0 })
    }
}

extension Report {
    /// Applies all rules.
    public init(_ seen: Observations) {
        let picture: ClusterFacts = .init(seen)
        // A cause comes before its effects.
        let causes: [Finding] = picture.quorumFindings + picture.machineFindings + picture.linkFindings
        let others: [[Finding]] = [
            picture.lagFindings(besides: Set(causes.flatMap(\.subjects))), picture.clockFindings,
            picture.agentFindings, picture.troubleFindings, picture.meshFindings, picture.featureFindings,
            picture.callFindings, picture.versionFindings,
        ]
        self.init(seen.exclusion.map { [$0] } ?? causes + others.flatMap { $0 })
        self.unseen = picture.unseen
        self.notes = picture.notes + picture.meshNotes + picture.ruleNotes
        self.servers = picture.servers.isEmpty ? seen.outcomes.count : picture.servers.count
        self.agents = picture.agents.count
        self.leader = picture.leader?.name ?? ""
    }

    /// Makes the report for a token that nobody can check. It has only what `/v1/status` and the errors of requests
    /// tell everybody. Nil if there is a leader, because then a server will be able to check the token.
    public init?(forStranger seen: Observations) {
        let picture: ClusterFacts = .init(seen)
        guard let finding = seen.exclusion ?? picture.publicFinding else { return nil }
        self.init([finding])
        self.servers = picture.servers.isEmpty ? seen.outcomes.count : picture.servers.count
        self.unseen = [
            Unseen(
                "everything else",
                why: "no node can check your token now. This node's acl.tokens.agent_recovery would show more")
        ]
    }
}
