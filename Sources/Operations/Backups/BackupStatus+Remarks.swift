import Diagnosis
import Units

extension BackupStatus {
    /// What `serai doctor` says about the backups. Only servers with a schedule judge them: the record outlives a schedule.
    public var remarks: Remarks {
        guard let schedule = self.schedule else { return Remarks(notes: ["No backups are scheduled."]) }
        guard let age = self.ageSeconds else { return Remarks() }
        let span = GoDuration.format(.seconds(age))
        let state = self.last == nil ? "There is no good backup yet." : "The last good backup is \(span) old."
        func finding(_ code: String, _ subjects: [String], _ summary: String, _ remedy: String) -> Finding {
            Finding(
                code, .warning, subjects: subjects, summary: summary, remedy: remedy, command: "serai snapshot list")
        }
        var remarks = Remarks(news: [state])
        if let failure = self.lastFailure {
            remarks.findings = [
                finding(
                    "backup-failing", [failure.server],
                    "Backups into \(failure.store) fail on \(failure.server): \(failure.reason). \(state)",
                    "Mend the store, or snapshot_agent in the servers' files and reload them. The servers try again by themselves."
                )
            ]
        } else if age > 2 * schedule.intervalSeconds + 60 {
            remarks.findings = [
                finding(
                    "backup-old", [],
                    "\(state) One is due every \(GoDuration.format(.seconds(schedule.intervalSeconds))).",
                    "Backups need a leader and a store that responds. The logs of the servers say what they wait for.")
            ]
        } else if let last = self.last, let reason = last.notDeleted {
            remarks.findings = [
                finding(
                    "backup-failing", [last.server],
                    "Old backups in \(last.store) can't be deleted on \(last.server): \(reason). \(state)",
                    "Let the servers delete there, or set snapshot_agent.snapshot.retain = 0 and delete old backups yourself."
                )
            ]
        }
        return remarks
    }
}
