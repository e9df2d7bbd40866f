import Units

/// Decides whether a server may be recovered, and what may be lost by that.
///
/// The lost majority may have held acknowledged writes that no survivor has. The survivors alone can't show whether that is so.
public struct RecoveryPlan: Sendable {
    public let chosen: Survivor
    /// The other servers that run and answer.
    public let answering: [Survivor]
    /// The data directories that the operator has named.
    public let named: [Survivor]

    public init(chosen: Survivor, answering: [Survivor], named: [Survivor]) {
        self.chosen = chosen
        self.answering = answering
        self.named = named
    }

    /// Each server once, unless the operator has named it twice.
    public var others: [Survivor] {
        self.named + self.answering.filter { other in !self.named.contains { $0.id == other.id } }
    }

    /// The name of a leader that some server knows. A server forgets a lost leader only after an election timeout.
    public var leader: String? {
        guard let server = ([self.chosen] + self.answering).first(where: { $0.leader != 0 }) else { return nil }
        return server.members.first { $0.id == server.leader }?.name ?? "another server"
    }

    /// True if a server has a leader, and neither that leader nor one of its members belongs to this cluster. The leader counts
    /// because a server that has lost its log knows no members.
    public var meetsAnotherCluster: Bool {
        let members: Set<UInt64> = Set(self.chosen.members.map(\.id))
        return !members.isEmpty
            && self.answering.contains {
                $0.leader != 0 && members.isDisjoint(with: $0.members.map(\.id) + [$0.leader])
            }
    }

    /// The servers that can elect a leader together; nil if they are no majority. The chosen one counts also while it is stopped.
    /// Alone it never does: that is how the only server of a cluster gets over a damaged log.
    public var majority: [String]? {
        let able = ([self.chosen] + self.answering).filter { $0.damage == nil }
        let isEnough = self.chosen.quorums.allSatisfy { voters in
            able.count { voters.contains($0.id) } > voters.count / 2
        }
        return isEnough && !self.answering.isEmpty ? able.map(\.name) : nil
    }

    public var foreign: Survivor? { self.others.first { $0.cluster != self.chosen.cluster } }

    /// The server with the longest log, if that is not the chosen one.
    public var better: Survivor? { self.others.filter(self.chosen.isBehind).max { $0.isBehind($1) } }

    /// The reasons why acknowledged writes may be lost. Empty when none can be lost.
    public var risks: [String] {
        var risks: [String] = []
        // A damaged log may lack acknowledged writes, and a non-voter does not count for a majority.
        let whole = Set(([self.chosen] + self.others.filter { $0.damage == nil }).map(\.id))
        for voters in self.chosen.quorums where risks.isEmpty {
            let present = voters.count(where: whole.contains)
            // An acknowledged write is on some majority. The survivors have all such writes if they intersect every majority.
            guard present + voters.count / 2 + 1 <= voters.count else { continue }
            risks.append(
                """
                Writes may be lost: only \(present) of \(voters.count) servers are compared here. The other \
                \(voters.count - present), which are missing or damaged, may have acknowledged writes that these servers don't have.
                """)
        }
        if let better = self.better {
            risks.append("The entries of \(better.place) after \(self.chosen.lastIndex) will be lost.")
        }
        if self.chosen.damage != nil {
            risks.append(
                """
                The log in \(self.chosen.place) is damaged, or acknowledged entries are missing. Only the entries up to \
                \(self.chosen.lastIndex) can be kept. \(Shell.line("serai debug log -data-dir \(path: self.chosen.place)")) shows the damage.
                """)
        }
        return risks
    }

    /// The servers of the configuration that do not answer.
    public var lost: [String] {
        let present = ([self.chosen] + self.answering).map(\.id)
        return self.chosen.members.filter { !present.contains($0.id) }.map(\.name).sorted()
    }
}
