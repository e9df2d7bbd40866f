import ClusterAPI
import Diagnosis
import Units

extension [DatacenterStatus] {
    /// The faults of a server's links. They are warnings, because the own datacenter keeps working.
    public var remarks: Remarks {
        guard self.contains(where: { $0.state != .local }) else { return Remarks() }
        var findings: [Finding] = []
        let unhealthy: [DatacenterStatus] = self.filter { !$0.faults.isEmpty }
        if !unhealthy.isEmpty {
            let faults: [String] = unhealthy.flatMap(\.faults)
            // They may contain text from the other side.
            let shown: [String] = faults.prefix(3).map { String(Substring($0.unicodeScalars.prefix(400))).printable }
            let more: String = faults.count > 3 ? "; and \(faults.count - 3) more" : ""
            let isDown: Bool = unhealthy.contains { $0.state == .failing || $0.state == .leaderless }
            findings.append(
                Finding(
                    "datacenter-unhealthy", .warning, subjects: unhealthy.map(\.name),
                    summary: "Links to datacenters have problems: \(shown.joined(separator: "; "))\(more).",
                    remedy: isDown
                        ? "Run serai doctor there, and check that the servers of both sides reach each other's RPC port. "
                            + "If the link is refused, join again with a new datacenter token."
                        : "Correct what the warnings name. The list shows all of them.",
                    command: "serai datacenter list"))
        }
        let suspended: [String] = self.filter { $0.state == .suspended }.map(\.name)
        if !suspended.isEmpty {
            // The command resumes nothing, because the link may have been removed after a break-in.
            findings.append(
                Finding(
                    "datacenter-suspended", .warning, subjects: suspended,
                    summary:
                        "No requests reach \(Words.list(suspended)): a link that only a restored backup had is suspended.",
                    remedy: "If you still trust the datacenter, run serai datacenter resume NAME. Otherwise run "
                        + "serai datacenter remove NAME in a primary, or serai datacenter leave -force in a secondary.",
                    command: "serai datacenter list"))
        }
        if let own = self.first, let copy = own.copy,
            copy.state == .held || copy.state == .behind && !copy.reason.isEmpty
        {
            let canAccept: Bool =
                copy.state == .held && self.contains { $0.isPrimary && ($0.state == .active || $0.state == .local) }
            findings.append(
                Finding(
                    "datacenter-copy", .warning, subjects: [own.name],
                    summary:
                        "Changes of tokens and config entries do not arrive from the primary, revocations included: \(copy.reason.printable).",
                    remedy: canAccept
                        ? "Accept the primary's records if they are right. If those here are, run serai datacenter promote -force."
                        : "Repair the link to the primary. If that is lost, promote one secondary, and accept it in the others.",
                    command: canAccept ? "serai datacenter accept -dry-run" : "serai datacenter list"))
        }
        return Remarks(findings: findings)
    }
}

extension DatacenterStatus {
    fileprivate var faults: [String] {
        let warnings: [String] = self.warnings.map { "\(self.name): \($0)" }
        let cause: String = self.lastError.isEmpty ? "" : ": \(self.lastError)"
        switch self.state {
        case .failing: return ["\(self.name) can't be reached\(cause)"] + warnings
        case .leaderless: return ["\(self.name) has no leader"] + warnings
        case .local, .connecting, .active: return warnings
        case .suspended: return []
        }
    }
}
