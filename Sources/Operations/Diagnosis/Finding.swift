/// One thing that is wrong, with what fixes it.
public struct Finding: Sendable, Equatable, Codable {
    public enum Severity: String, Sendable, Codable, Comparable {
        /// The cluster works. A part of it does not, or it has less reserve than it should.
        case warning
        /// The cluster or one of its servers can't do its work, or will stop within a day.
        case critical

        public static func < (left: Severity, right: Severity) -> Bool { left == .warning && right == .critical }
    }

    /// The code is for programs.
    public var code: String
    public var severity: Severity
    /// The names of the nodes or services.
    public var subjects: [String]
    public var summary: String
    public var remedy: String
    /// One line for a shell. It fixes the fault, or else shows its cause.
    public var command: String

    private enum CodingKeys: String, CodingKey {
        case code = "Code"
        case severity = "Severity"
        case subjects = "Subjects"
        case summary = "Summary"
        case remedy = "Remedy"
        case command = "Command"
    }

    public static let mostSubjects: Int = 1_000

    public init(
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
public struct Unseen: Sendable, Equatable, Codable {
    public var what: String
    public var why: String

    private enum CodingKeys: String, CodingKey {
        case what = "What"
        case why = "Why"
    }

    static let agentsAndMesh: String = "client agents and the mesh"

    public init(_ what: String, why: String) {
        self.what = what
        self.why = why
    }
}

/// What a feature of one server, such as its backups, adds to a report.
public struct Remarks: Sendable, Equatable, Codable {
    /// The findings of all servers are merged by their codes.
    public var findings: [Finding]
    /// Sentences about things that are no fault. A report has those that all servers say.
    public var notes: [String]
    /// Notes that differ from server to server. A report has those of the first server that has any.
    public var news: [String]

    public init(findings: [Finding] = [], notes: [String] = [], news: [String] = []) {
        self.findings = findings
        self.notes = notes
        self.news = news
    }
}
