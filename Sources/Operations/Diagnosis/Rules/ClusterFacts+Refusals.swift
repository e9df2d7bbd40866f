import Units

// The servers run, and refuse the node that was asked.
extension ClusterFacts {
    func refusal(subjects: [String]) -> Finding? {
        let refusals: [CallFailure.Refusal] = self.failedCalls.compactMap(\.failure.refusal)
        // If there is a leader, the server that refuses is probably the faulty one.
        guard let refusal = refusals.first, !self.hasLeader || self.seen.outcomes[""] != nil && self.isCutOffByKey
        else {
            return nil
        }
        let advice: (why: String, remedy: String, command: String) = self.advice(after: refusal)
        return Finding(
            "node-refused", .critical, subjects: subjects,
            summary: "The servers refuse \(subjects.first ?? "this node"), because \(advice.why).",
            remedy: advice.remedy,
            command: advice.command)
    }

    /// All other servers answer the asked node, and their certificates don't fit its own.
    func mismatch(subjects: [String]) -> Finding? {
        let failed: [(address: String, failure: CallFailure)] = self.failedCalls
        let mismatches: [CallFailure.Mismatch] = failed.compactMap(\.failure.mismatch)
        guard let first = mismatches.first, !self.hasLeader,
            mismatches.count == self.seen.outcomes.count(where: { $0.key != "" })
        else { return nil }
        let (node, reason): (String, String) = (subjects.first ?? "this node", failed[0].failure.reason)
        if first == .oldKey {
            return Finding(
                "node-refused", .critical, subjects: subjects,
                summary: "The servers run, but have an older key of the cluster than \(node).",
                remedy:
                    "Make a join token from the newest cluster.key, put it into the join_token_file of each server, and "
                    + "restart them.",
                command: "serai cluster token -role server -key cluster.key")
        }
        return Finding(
            "node-refused", .critical, subjects: subjects,
            summary: "The servers run, but they and \(node) don't accept each other's certificates (\(reason)).",
            remedy: "A wrong clock is the likely cause. Let all machines take their time from NTP, and begin here. "
                + "The nodes then go on by themselves.",
            command: Words.setClock)
    }

    /// The advice for servers that run, but whose certificates the others don't accept.
    func advice(forMismatchOf servers: [Server]) -> (remedy: String, command: String)? {
        let keyHolder: Server? = self.leader ?? self.servers.first { $0.standing != nil }
        return switch servers.first?.failure?.mismatch {
        case .oldKey:
            (
                "It runs, but has missed a new key of the cluster. Make a join token, put it into its join_token_file, and "
                    + "restart it. Keep its data directory.",
                Self.serverToken(on: keyHolder?.host, in: keyHolder?.standing?.folder ?? "/var/lib/serai")
            )
        case .dates, .distrust:
            (
                "It runs, and its clock is probably wrong. Let it take its time from NTP.",
                Words.command(Words.setClock, on: servers.map(\.host))
            )
        case .replaced, nil: nil
        }
    }

    /// The command that makes a server token. Without access control, the API makes no server token. A server's key
    /// file always does.
    private static func serverToken(on host: String?, in folder: String) -> String {
        let command: String = Shell.line("sudo serai cluster token -role server -key \(path: folder + "/cluster.key")")
        return Words.command(command, on: host.map { [$0] } ?? [])
    }

    /// Servers with a replaced key may have elected a leader among themselves.
    private var isCutOffByKey: Bool { self.failedCalls.contains { $0.failure.refusal == .oldKey(role: "server") } }

    private func advice(after refusal: CallFailure.Refusal) -> (why: String, remedy: String, command: String) {
        var folder: String = "/var/lib/serai"
        if case .answered(let own) = self.seen.outcomes[""] { folder = own.standing.folder }
        let refuser: String? = self.failedCalls.first { $0.failure.refusal == refusal }?.address
        let serverToken: String = Self.serverToken(on: refuser.map { Words.host(of: $0) }, in: folder)
        return switch refusal {
        case .beforeRecovery:
            (
                "its log is from before a recovery or a restore", "Run this here. The server then joins as a new one.",
                Words.rejoin(in: folder)
            )
        case .shutOut(let id):
            (
                "an operator has shut it out",
                "A rebuilt machine joins with an empty data directory and a new join token. After a mistake, run this on "
                    + "another node.", Shell.line("serai cluster shut-out -undo \(id)")
            )
        case .notJoined:
            (
                "its join token is for another cluster or a replaced key, or its JWT is not accepted",
                "Its log has the reason. Make a join token on another node, and put it into the join_token_file of this one. "
                    + "With auto_config, give it the cluster's ca.pem and a valid JWT instead.",
                "serai cluster token -role agent"
            )
        case .removed:
            (
                "it was removed from the cluster",
                "Stop it, move its data directory aside, and start it with a join token. Make the token on another node.",
                serverToken
            )
        case .oldKey(let role):
            (
                "the cluster's key was replaced without it",
                "Make a join token on another node, and put it into the join_token_file of this one. "
                    + (role == "server"
                        ? "Then restart it." : "With auto_config, give it the new ca.pem and a JWT instead.")
                    + " Keep its data directory.",
                role == "server" ? serverToken : Shell.line("serai cluster token -role \(value: role)")
            )
        }
    }
}
