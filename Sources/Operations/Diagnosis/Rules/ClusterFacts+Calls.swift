import CallRecord
import Units

// The calls in the mesh that keep failing. Only the leader knows them.
extension ClusterFacts {
    var callFindings: [Finding] {
        let all: [FailingCalls] = self.leader?.examination?.failingCalls ?? []
        return [
            Self.finding("calls-denied", all.filter { $0.cause == .denied }, "worked, and are denied now"),
            Self.finding("calls-failing", all.filter { $0.cause != .denied }, "keep failing"),
        ].compactMap { $0 }
    }

    private static func finding(_ code: String, _ found: [FailingCalls], _ what: String) -> Finding? {
        // The earliest failure is the likeliest cause of the others.
        let ordered: [FailingCalls] = found.sorted { ($0.since, $0.pair) < ($1.since, $1.pair) }
        guard let first = ordered.first else { return nil }
        let pairs: String = ordered.count == 1 ? "The calls of one pair" : "The calls of \(ordered.count) pairs"
        var (remedy, command): (String, String) = (
            first.cause.remedy,
            Shell.line("serai connect calls -since 10m -subsets -to \(value: first.pair.destination)")
        )
        if let change = first.change {
            let time: String = Words.time(milliseconds: max(first.since.less(change.time), 2) * 1_000)
            remedy += " About \(time) before they began to fail, \(change.text). The command takes that back."
            command = "serai undo \(change.index)"
        }
        return Finding(
            code, .warning, subjects: ordered.flatMap { [$0.pair.destination, $0.pair.source] },
            summary: "\(pairs) \(what). \(Words.examples(ordered.map(\.text))).", remedy: remedy, command: command)
    }
}

extension CallCause {
    fileprivate var remedy: String {
        switch self {
        case .denied: "Allow the caller again, or stop it. This warning ends a day after its last allowed call."
        case .refused: "Check the service's own access rules, its extensions, and the certificates of both proxies."
        case .noInstance: "Start an instance with its sidecar, or repair what its checks report."
        case .unreachable: "Check the firewall between the machines, and that the service and its proxy run."
        case .certificate: "Check the clocks of both machines, and run serai connect status on them."
        case .limit: "Raise the Limits of this upstream or gateway, or find out why the calls last so long."
        case .timeout: "Find out why the service is slow, or raise its RequestTimeout."
        case .down: "Start the program, and give it a health check."
        case .error: "Read the log of the service."
        }
    }
}
