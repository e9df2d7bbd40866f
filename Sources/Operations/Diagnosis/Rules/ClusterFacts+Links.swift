import Units

// The network between nodes that run.
extension ClusterFacts {
    private struct Link {
        let from: Server
        let to: Server
        let facts: LinkFacts

        var pair: Set<String> { [self.from.member.id, self.to.member.id] }

        /// TCP sometimes sends a packet again on a sound network.
        var losesPackets: Bool { self.facts.lostPackets >= max(2, self.facts.answered / 10) }

        /// Behind a relay of TCP, lost packets show only as pauses. Those of a busy machine say nothing about the network.
        var stalls: Bool {
            let isCalm: Bool = [self.from, self.to].allSatisfy { $0.examination?.stalled == 0 && !$0.isOverloaded }
            return isCalm && self.facts.pauses ?? 0 >= 2
        }

        /// A connection may look open for 10 s after it has died, so a test of the other direction counts more.
        var worksBack: Bool {
            if let back = self.to.link(to: self.from) { return back.answered > 0 }
            return self.facts.callsBack || self.from.standing?.leader == self.to.member.id
                || self.to.standing?.connected.contains(self.from.member.id) == true
        }
    }

    var linkFindings: [Finding] {
        let links: [Link] = self.servers.flatMap { from in
            // A starved server makes its links look bad.
            self.servers.filter { $0.isAlive && !$0.isStarved && !from.isStarved }.compactMap { to in
                from.link(to: to).map { Link(from: from, to: to, facts: $0) }
            }
        }
        let dead: [Link] = links.filter { $0.facts.answered == 0 }
        let lossy: [Link] = links.filter {
            $0.facts.answered > 0 && ($0.facts.breaks > 0 || $0.losesPackets || $0.stalls)
        }
        let explained: Set<Set<String>> = Set((dead + lossy).map(\.pair))
        // A busy machine delays some calls, but not all.
        let slow: [Link] = links.filter {
            $0.facts.answered >= 3 && $0.facts.fastest >= self.catalog?.slowCall ?? CatalogFacts.usualSlowCall
                && !explained.contains($0.pair)
        }
        let firewall: String = "Let each server reach the RPC port of all others. Look at the firewalls of both ends."
        let rules: (Link) -> String = { Words.command("sudo nft list ruleset", on: [$0.to.host, $0.from.host]) }
        let ping: (Link) -> String = { Words.command(Shell.line("ping -c 20 \($0.to.host)"), on: [$0.from.host]) }
        let findings: [Finding?] = [
            Self.finding(
                "link-down", dead.filter { !$0.worksBack }, "Servers run, but can't reach each other",
                remedy: firewall, command: rules
            ) { "\($0.from.name) can't call \($0.to.name) (\($0.facts.failure?.reason ?? "no response"))" },
            Self.finding(
                "link-one-way", dead.filter(\.worksBack), "A link between servers works only one way",
                remedy: firewall, command: rules
            ) { "\($0.from.name) can't call \($0.to.name), but \($0.to.name) can call \($0.from.name)" },
            Self.finding(
                "link-lossy", lossy, "The network between servers loses data, which delays writes and elections",
                remedy: "Look for a bad cable, a full line or a rate limit.", command: ping
            ) { link in
                let loss: String =
                    if link.facts.breaks > 0 {
                        "the connection broke"
                    } else if link.losesPackets {
                        "\(Words.count(link.facts.lostPackets, "packet")) were lost"
                    } else {
                        "there were \(link.facts.pauses ?? 0) pauses of 200 ms or more"
                    }
                return
                    "from \(link.from.name) to \(link.to.name), \(loss) in \(Words.count(link.facts.answered, "call"))"
            },
            Self.slowness(of: slow, ping: ping),
            self.agentLinks,
        ]
        return findings.compactMap { $0 }
    }

    /// A machine with a high load answers late, too.
    private static func slowness(of links: [Link], ping: (Link) -> String) -> Finding? {
        func times(_ link: Link) -> String {
            "from \(link.from.name) to \(link.to.name), a call takes \(Words.time(milliseconds: link.facts.fastest))"
        }
        let ends: [Server] = links.flatMap { [$0.from, $0.to] }
        guard let busy = ends.first(where: \.isOverloaded), let load = busy.examination?.load else {
            return self.finding(
                "link-slow", links, "The network between servers is slow",
                remedy:
                    "Move the servers closer together. If this is normal for them, raise -last-contact-threshold of "
                    + "serai operator autopilot set-config above twice that time.",
                command: ping, times)
        }
        return self.finding(
            "link-slow", links, "Calls between servers are slow",
            remedy:
                "The likely cause is the load of \(busy.name): \(load) for each processor. Stop what else runs there.",
            command: { _ in Words.command("top -b -n 1", on: [busy.host]) }, times)
    }

    private static func finding(
        _ code: String, _ links: [Link], _ headline: String, remedy: String, command: (Link) -> String,
        _ detail: (Link) -> String
    ) -> Finding? {
        var pairs: Set<Set<String>> = []
        let distinct: [Link] = links.filter { pairs.insert($0.pair).inserted }
        guard let first = distinct.first else { return nil }
        let ends: [String] = distinct.flatMap { [$0.from.name, $0.to.name] }
        let common: [String] = ends.unique.filter { end in ends.count { $0 == end } == distinct.count }
        let hint: String = distinct.count > 1 ? common.first.map { " The cause is likely at \($0)." } ?? "" : ""
        return Finding(
            code, .warning, subjects: common + ends,
            summary: "\(headline): \(Words.examples(distinct.map(detail))).\(hint)",
            remedy: remedy, command: command(first))
    }

    /// The asked agent has tried all servers. Other agents tell of those that they have lost.
    private var agentLinks: Finding? {
        var failed: [(agent: String, address: String)] = self.troubles.sorted { $0.key < $1.key }.flatMap { node, all in
            all.filter { $0.kind == .serverSilent }.map { (node, $0.object) }
        }
        if !self.servers.contains(where: { $0.name == self.seen.node }) {
            failed =
                self.failedCalls.map { (self.seen.node, $0.address) } + failed.filter { $0.agent != self.seen.node }
        }
        let links: [(agent: String, server: Server)] = failed.compactMap { agent, address in
            self.servers.first { $0.member.address == address && $0.standing != nil && !$0.isStarved }.map {
                (agent, $0)
            }
        }
        guard let first = links.first else { return nil }
        let (agents, servers): ([String], [String]) = (links.map(\.agent), links.map(\.server.name))
        return Finding(
            "agent-link-down", .warning, subjects: agents + servers,
            summary:
                "\(Words.list(agents)) can't call \(Words.list(servers, "although that server runs", "although these servers run")).",
            remedy: "Let each client agent reach the RPC port of all servers. Look at the firewalls of both ends.",
            command: self.command("sudo nft list ruleset", on: [first.server.name, first.agent]))
    }
}
