// What the features of the servers add, and what nobody could see.
extension ClusterFacts {
    /// The leader's first.
    private var remarks: [Remarks] {
        let others: [Server] = self.servers.filter { $0.member.id != self.leader?.member.id }
        return ([self.leader].compactMap { $0 } + others).compactMap(\.examination?.remarks)
    }

    /// One finding for each code, with the texts of the worst.
    var featureFindings: [Finding] {
        let all: [Finding] = self.remarks.flatMap(\.findings)
        return all.map(\.code).unique.compactMap { code in
            let same: [Finding] = all.filter { $0.code == code }
            var worst: Finding? = same.max { $0.severity < $1.severity }
            worst?.subjects = Array(same.flatMap(\.subjects).unique.prefix(Finding.mostSubjects))
            return worst
        }
    }

    var notes: [String] {
        let remarks: [Remarks] = self.remarks
        let common: [String] =
            remarks.first?.notes.filter { note in remarks.allSatisfy { $0.notes.contains(note) } } ?? []
        return (remarks.first { !$0.news.isEmpty }?.news ?? []) + common
    }

    var unseen: [Unseen] {
        if self.servers.isEmpty { return [Unseen("the rest of the cluster", why: "no server has told it")] }
        var unseen: [Unseen] = []
        let missing: [Server] = self.servers.filter { $0.examination == nil }
        let groups: [(servers: [Server], why: String)] = [
            (missing.filter { !self.hasAnswered($0) }, "no response reached \(self.seen.node) in time"),
            (missing.filter(self.hasAnswered), "your token could not be checked there in time"),
        ]
        for (servers, why) in groups where !servers.isEmpty {
            unseen.append(Unseen("the disk, links and client agents of \(Words.list(servers.map(\.name)))", why: why))
        }
        guard self.catalog != nil else {
            return unseen + [Unseen(Unseen.agentsAndMesh, why: "no server could show its state")]
        }
        let agents: [String] = self.agents.filter { $0.version == nil && !$0.isFailed }.map(\.name)
        if !agents.isEmpty {
            unseen.append(
                Unseen(
                    "the disk, clock and proxies of \(Words.list(agents))", why: "no version of Serai is known there"))
        }
        if !self.seen.answers.contains(where: \.seesServices) {
            unseen.append(Unseen("proxies and routes", why: "your token lacks service:read for all or some services"))
        }
        return unseen
    }

    private func hasAnswered(_ server: Server) -> Bool {
        self.seen.answers.contains { $0.standing.id == server.member.id }
    }
}
