import ArgumentParser
import Audit
import Files
import FoundationEssentials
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
        Output.line(self.format == .json ? report.json : report.text)
        if !report.intact { throw CommandFailure("") }
    }

    /// Oldest first.
    private func inputs() throws(CommandFailure) -> [AuditInput] {
        if self.files.isEmpty || self.files == ["-"] { return [AuditInput(path: "-")] }
        if self.files.contains("-") { throw CommandFailure("Error! - can't be used together with files", code: 2) }
        var found: [(number: UInt64, input: AuditInput)] = []
        for path in self.files {
            if Folder.exists(path) { throw CommandFailure("Error! \(path) is a folder: name its files", code: 2) }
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
            var number: UInt64
            var time: String
            var hash: String

            init?(_ line: AuditVerifier.Line?) {
                guard let line else { return nil }
                (self.number, self.time, self.hash) = (line.number, line.time, line.hash)
            }
        }

        struct Finding: Encodable {
            var file: String
            var line: Int
            var text: String

            init(_ finding: AuditVerifier.Finding) {
                (self.file, self.line, self.text) = (finding.file, finding.line, finding.text)
            }
        }

        /// The name of a field as other commands write it.
        private struct Name: CodingKey {
            var stringValue: String
            var intValue: Int? { nil }
            init(_ name: String) { self.stringValue = name.prefix(1).uppercased() + name.dropFirst() }
            init?(stringValue: String) { self.init(stringValue) }
            init?(intValue: Int) { nil }
        }

        var intact: Bool
        var files: [String]
        var lines: Int
        /// Requests without a line, because there was no room for it.
        var missing: UInt64
        var first: Line?
        var last: Line?
        var findings: [Finding]
        var furtherFindings: Int
        var remarks: [Finding]

        init(_ verifier: AuditVerifier, files: [String]) {
            self.intact = verifier.isIntact && verifier.lineCount > 0
            self.files = files
            self.lines = verifier.lineCount
            self.missing = verifier.missingCount
            self.first = Line(verifier.first)
            self.last = Line(verifier.last)
            self.findings = verifier.findings.map { Finding($0) }
            self.furtherFindings = verifier.furtherFindings
            self.remarks = verifier.remarks.map { Finding($0) }
        }

        var json: String {
            let encoder = JSONEncoder()
            encoder.keyEncodingStrategy = .custom { Name($0.last?.stringValue ?? "") }
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            return String(decoding: (try? encoder.encode(self)) ?? Data(), as: UTF8.self)
        }

        var text: String {
            var lines = self.findings.map { "\($0.file):\($0.line): \($0.text)" }
            if self.furtherFindings > 0 { lines.append("… and \(self.furtherFindings) more") }
            lines += self.remarks.map { "\($0.file):\($0.line): note: \($0.text)" }
            guard let first, let last else { return (lines + ["No line of an audit file."]).joined(separator: "\n") }
            let count = self.findings.count + self.furtherFindings
            lines.append(
                self.intact
                    ? "Complete and unchanged: \(self.lines) lines, from \(first.time) to \(last.time)."
                    : "Not intact: \(count) \(count == 1 ? "place" : "places") in \(self.lines) lines.")
            if self.missing > 0 { lines.append("Requests without a line, because there was no room: \(self.missing).") }
            lines.append("The last line has number \(last.number) and the hash \(last.hash)")
            return lines.joined(separator: "\n")
        }
    }
}
