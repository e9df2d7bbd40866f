import ClusterAPI
import Protocol
import Units

// Outputs that changed without a change of status. About once a second, the agent sends them to its server, which passes them on to
// the other servers. This does not use the log. If the servers don't accept them,
// the outputs are written to the catalog after `check_update_interval`.

extension AgentCore {
    struct Outputs: Sendable {
        /// The checks with outputs that the server does not have yet.
        var outbox = OutputOutbox<ByteKey>()
        /// When to send the next report. Nil during a report, and if each output is written to the catalog.
        var nextRound: Instant?
        var report: OutputReport?

        /// The number of rounds to wait if the servers don't accept outputs.
        static let roundsAfterRefusal = 60
    }

    /// The open report to the server.
    struct OutputReport: Sendable {
        var checks: [ByteKey] = []
        var outputs: [PeerCheckOutput] = []
        /// The checks for the next reports of this round.
        var rest: ArraySlice<ByteKey>
    }

    /// When to write an output to the catalog that changes now, if the servers don't accept it before.
    mutating func nextOutputWrite(at now: Instant) -> Instant {
        let wait = self.settings.checkUpdateInterval
        return now + wait + self.spread.below(Nanoseconds(wait.rawValue / 2))
    }

    /// Call this if the catalog's row is correct except perhaps for its output.
    mutating func noteOutput(_ output: String, inRowOf key: ByteKey) {
        guard let check = self.rows.checks[key] else { return }
        let isNewest = check.row.output == output
        self.rows.checks[key]?.hasNewerOutput = !isNewest
        if isNewest {
            self.rows.checks[key]?.outputDueAt = nil
            self.outputs.outbox.remove(key)
        } else if self.settings.checkUpdateInterval > .zero {
            self.outputs.outbox.add(key)
        }
    }

    mutating func beginOutputRound(at now: Instant) {
        let checks = self.rows.checks
        if self.outputs.outbox.isTime(hasOutputs: checks.values.contains(where: \.hasNewerOutput)) {
            self.report(self.outputs.outbox.take().sorted()[...])
        } else if self.settings.outputInterval == self.settings.reapInterval {
            // An idle agent wakes up once for both.
            self.outputs.nextRound = self.nextLook
        } else {
            self.outputs.nextRound = now + self.settings.outputInterval
        }
    }

    /// Sends the next report. It may be empty, because the answer also shows whether the server has restarted.
    private mutating func report(_ checks: ArraySlice<ByteKey>) {
        var report = OutputReport(rest: checks)
        var bytes = 0
        while let key = report.rest.first, report.outputs.count < OutputBatch.outputsMax, bytes < OutputBatch.bytesMax {
            report.rest.removeFirst()
            // If the row must be written anyway, it contains the output.
            guard let check = self.rows.checks[key], check.hasNewerOutput, check.mark.isSynced else { continue }
            var output = PeerCheckOutput()
            output.node = self.settings.nodeName
            output.check = check.row.id
            output.output = check.row.output
            output.status = check.row.status
            report.checks.append(key)
            report.outputs.append(output)
            bytes += output.output.utf8.count
        }
        self.outputs.nextRound = nil
        self.outputs.report = report
        self.directives.append(.report(report.outputs))
    }

    /// The result of `.report`.
    public mutating func reported(
        _ answer: Result<PeerOutputsNoted, ClusterError>, at now: Instant
    ) -> [AgentDirective] {
        guard let report = self.outputs.report else { return [] }
        self.outputs.report = nil
        switch answer {
        case .success(let noted):
            self.handle(noted, of: report)
            if !report.rest.isEmpty, self.isRunning {
                self.report(report.rest)
                return self.settle(at: now)
            }
        case .failure(.refused(let kind, let text)):
            self.trace(.outputsRefused(status: kind.status, reason: text))
            self.outputs.outbox.failed(report.checks + report.rest, rest: Outputs.roundsAfterRefusal)
            self.writeOutputsLater(at: now)
        case .failure: self.outputs.outbox.failed(report.checks + report.rest, rest: 0)
        }
        self.outputs.nextRound = now + self.settings.outputInterval
        return self.settle(at: now)
    }

    private mutating func handle(_ noted: PeerOutputsNoted, of report: OutputReport) {
        let behind = Set(noted.behind)
        for (position, key) in report.checks.enumerated() {
            if behind.contains(UInt32(position)) {
                self.outputs.outbox.add(key)
            } else if !self.settings.logsOutputs, self.rows.checks[key]?.row.output == report.outputs[position].output {
                self.rows.checks[key]?.outputDueAt = nil
            }
        }
        // Another server, or the same one after a restart, has none of the outputs.
        if self.outputs.outbox.isNews(to: noted.life) {
            self.outputs.outbox.add(self.rows.checks.all.filter(\.value.hasNewerOutput).keys)
        }
    }

    private mutating func writeOutputsLater(at now: Instant) {
        for key in self.rows.checks.keys.sorted() {
            guard let check = self.rows.checks[key], check.hasNewerOutput, check.outputDueAt == nil else { continue }
            let dueAt = self.nextOutputWrite(at: now)
            self.rows.checks[key]?.outputDueAt = dueAt
        }
        self.sync.isWoken = true
    }
}
