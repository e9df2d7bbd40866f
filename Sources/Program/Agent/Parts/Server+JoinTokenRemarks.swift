import Admission
import Certificates
import Diagnosis
import Registry
import Server
import Units

extension Server {
    /// The remarks for `serai doctor` on join tokens that end soon. Only the leader makes them, because a server that lags may
    /// not know of a revocation.
    func joinTokenRemarks(in registry: Registry?, folder: String) -> Remarks {
        guard self.isLeader, let registry else { return Remarks() }
        let now: UnixSeconds = .now()
        let ending: [JoinTerms] = Ledger(registry, pin: self.tokenPin).endingTokens(now: now)
        guard let first = ending.first else { return Remarks() }
        let left: String = Words.time(milliseconds: UInt64(clamping: first.expiry - now.rawValue) * 1000)
        let nodes: String = first.role == .server ? "servers" : "client agents"
        let others: String = ending.count > 1 ? " Of the other tokens, \(ending.count - 1) will end soon, too." : ""
        let key: String = "\(folder)/\(ClusterSecret.fileName)"
        // Without access control, the API makes no server token.
        let command: String =
            first.role == .server
            ? Words.command(
                Shell.line("sudo serai cluster token -role server -days 3650 -key \(path: key)"),
                on: [Words.host(of: self.ownAddress)])
            : "serai cluster token -role agent -days 3650"
        let finding = Finding(
            "join-token-expiring", .warning, subjects: ending.map(\.id),
            summary: "The join token \(first.id) ends in \(left). New \(nodes) can't join with it after that. "
                + "Nodes that have joined stay.\(others)",
            remedy: "If a machine template has it, put the token from the command there. "
                + "Then, or if no machine needs it, revoke it: " + Shell.line("serai cluster revoke-token \(first.id)"),
            command: command)
        return Remarks(findings: [finding])
    }
}
