import ArgumentParser
import Audit
import Files
import Terminal

struct AuditCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Checks audit files", subcommands: [AuditVerify.self])
}

struct AuditVerify: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Finds lines that were changed, removed, added or moved",
        discussion: """
            Reads the files of one node, in any order, and needs no agent. They may be compressed with gzip. Without a \
            file, or with -, it reads standard input. Exit code 0: the lines are complete and unchanged. 1: they are not. \
            2: a file can't be read.
            """)

    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty
    @Option(
        name: .customLong("expect"),
        help: .init(
            "A hash that an earlier run has shown. It must be there, so a removed end shows, too.", valueName: "hash"))
    var expect = ""
    @Argument(help: "The files.") var files: [String] = []

    func run() throws {
        let isHash = self.expect.utf8.count == 64 && self.expect.allSatisfy { $0.isHexDigit }
        guard self.expect.isEmpty || isHash else {
            throw CommandFailure("Error! -expect must be a hash with 64 hexadecimal digits", code: 2)
        }
        var verifier = AuditVerifier(expected: isHash ? self.expect.lowercased() : nil)
        let inputs = try self.inputs()
        for (position, input) in inputs.enumerated() {
            verifier.begin(file: input.name)
            var torn: [UInt8] = []
            try input.eachLine { line, isWhole in
                // Only the very last line may still be incomplete.
                if isWhole || position < inputs.count - 1 { verifier.add(line) } else { torn = Array(line) }
                return true
            }
            if position == inputs.count - 1 { verifier.end(torn: torn[...]) }
        }
        let report = Report(verifier, files: inputs.map(\.name))
        Output.line(self.format == .json ? try JSONText.indented(report) : report.text)
        if !report.Intact { throw CommandFailure("") }
    }

    /// Oldest first.
    private func inputs() throws(CommandFailure) -> [AuditInput] {
        if self.files.isEmpty || self.files == ["-"] { return [AuditInput(path: "-")] }
        if self.files.contains("-") { throw CommandFailure("Error! - can't be used together with files", code: 2) }
        var found: [(number: UInt64, input: AuditInput)] = []
        for path in self.files {
            if Folder.exists(path) { throw CommandFailure("Error! \(path) is a directory: name its files", code: 2) }
            let input = AuditInput(path: path)
            var number: UInt64?
            try input.eachLine { line, _ in
                number = AuditVerifier.number(of: line)
                return number == nil
            }
            // An unreadable file comes last, where it does not part the others.
            found.append((number ?? .max, input))
        }
        return found.enumerated().sorted { ($0.element.number, $0.offset) < ($1.element.number, $1.offset) }
            .map(\.element.input)
    }
}

extension AuditVerify {
    /// What was found, for people and for programs.
    struct Report: Encodable {
        struct Line: Encodable {
            var Number: UInt64
            var Time: String
            var Hash: String

            init?(_ line: AuditVerifier.Line?) {
                guard let line else { return nil }
                (self.Number, self.Time, self.Hash) = (line.number, line.time, line.hash)
            }
        }

        struct Finding: Encodable {
            var File: String
            var Line: Int
            var Text: String

            init(_ finding: AuditVerifier.Finding) {
                (self.File, self.Line, self.Text) = (finding.file, finding.line, finding.text)
            }
        }

        var Intact: Bool
        var Files: [String]
        var Lines: Int
        /// Requests without a line, because there was no room for it.
        var Missing: UInt64
        var First: Line?
        var Last: Line?
        var Findings: [Finding]
        var FurtherFindings: Int
        var Remarks: [Finding]

        init(_ verifier: AuditVerifier, files: [String]) {
            self.Intact = verifier.isIntact && verifier.lineCount > 0
            self.Files = files
            self.Lines = verifier.lineCount
            self.Missing = verifier.missingCount
            self.First = Line(verifier.first)
            self.Last = Line(verifier.last)
            self.Findings = verifier.findings.map { Finding($0) }
            self.FurtherFindings = verifier.furtherFindings
            self.Remarks = verifier.remarks.map { Finding($0) }
        }

        var text: String {
            var lines = self.Findings.map { "\($0.File):\($0.Line): \($0.Text)" }
            if self.FurtherFindings > 0 { lines.append("… and \(self.FurtherFindings) more") }
            lines += self.Remarks.map { "\($0.File):\($0.Line): note: \($0.Text)" }
            guard let first = self.First, let last = self.Last else {
                return (lines + ["No line of an audit file."]).joined(separator: "\n")
            }
            let count = self.Findings.count + self.FurtherFindings
            lines.append(
                self.Intact
                    ? "Complete and unchanged: \(self.Lines) lines, from \(first.Time) to \(last.Time)."
                    : "Not intact: \(count) \(count == 1 ? "place" : "places") in \(self.Lines) lines.")
            if self.Missing > 0 { lines.append("Requests without a line, because there was no room: \(self.Missing).") }
            lines.append("The last line has number \(last.Number) and the hash \(last.Hash)")
            return lines.joined(separator: "\n")
        }
    }
}
