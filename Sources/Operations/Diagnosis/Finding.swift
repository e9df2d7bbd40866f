/// One thing that is wrong, with what mends it.
package struct Finding: Sendable, Equatable, Codable {
    package enum Severity: String, Sendable, Codable, Comparable {
        /// The cluster works. A part of it does not, or it has less reserve than it should.
        case warning
        /// The cluster or one of its servers can't do its work, or will stop within a day.
        case critical

        package static func < (left: Severity, right: Severity) -> Bool { left == .warning && right == .critical }
    }

    /// For programs. docs/guides/doctor.md lists all codes.
    package var code: String
    package var severity: Severity
    /// The names of the nodes or services.
    package var subjects: [String]
    package var summary: String
    package var remedy: String
    /// One line for a shell. It mends the fault, or else shows its cause.
    package var command: String

    private enum CodingKeys: String, CodingKey {
        case code = "Code"
        case severity = "Severity"
        case subjects = "Subjects"
        case summary = "Summary"
        case remedy = "Remedy"
        case command = "Command"
    }

    package static let mostSubjects: Int = 1_000

    package init(
        _ code: String, _ severity: Severity, subjects: [String], summary: String, remedy: String, command: String
    ) {
        self.code = code
        self.severity = severity
        self.subjects = Array(subjects.unique.prefix(Self.mostSubjects))
        self.summary = summary
        self.remedy = remedy
        self.command = command
    }
}

/// A part of the cluster about which the report can say nothing.
package struct Unseen: Sendable, Equatable, Codable {
    package var what: String
    package var why: String

    private enum CodingKeys: String, CodingKey {
        case what = "What"
        case why = "Why"
    }

    package init(_ what: String, why: String) {
        self.what = what
        self.why = why
    }
}

/// What a feature of one server, such as its backups, adds to a report.
package struct Remarks: Sendable, Equatable, Codable {
    /// Those of all servers are merged by their codes.
    package var findings: [Finding]
    /// Sentences about things that are no fault. A report has those that all servers say.
    package var notes: [String]
    /// The same for sentences that differ from server to server. A report has those of the first server that has any.
    package var news: [String]

    package init(findings: [Finding] = [], notes: [String] = [], news: [String] = []) {
        self.findings = findings
        self.notes = notes
        self.news = news
    }
}
