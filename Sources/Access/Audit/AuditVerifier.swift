import JSON
import Units

/// Reads the files of one node, oldest first, and finds where the chain of their lines breaks. It keeps only the last line
/// and the gaps, so that files of any size can be checked.
public struct AuditVerifier: Sendable {
    /// A place where the chain breaks.
    public struct Finding: Sendable, Equatable {
        public var file: String
        /// The line's number, counted from 1 in its file.
        public var line: Int
        public var text: String
    }

    public private(set) var findings: [Finding] = []
    /// How many more there were.
    public private(set) var furtherFindings = 0
    /// What an auditor should know although nobody changed the files.
    public private(set) var remarks: [Finding] = []
    public private(set) var lineCount = 0
    /// Requests that have no line because there was no room for it. The files say so themselves.
    public private(set) var missingCount: UInt64 = 0
    public private(set) var first: Line?
    public private(set) var last: Line?

    public struct Line: Sendable, Equatable {
        public var number: UInt64
        public var time: String
        public var hash: String
    }

    private static let findingsMax = 100
    private static let gapsMax = 1_000

    private struct Place: Sendable {
        var file = ""
        var line = 0
    }

    private var place = Place()
    /// Ranges of numbers that have not appeared, each with the place after it.
    private var gaps: [(numbers: ClosedRange<UInt64>, place: Place)] = []
    /// An unreadable line that the next one may explain.
    private var unread: (length: Int, place: Place)?

    /// The hash of a line that must be there. It was noted at an earlier time, so that a missing end shows.
    private var expected: String?

    public init(expected: String? = nil) { self.expected = expected }

    /// The number of a file's first line, to bring files into order. Nil if it is no line of an audit file.
    public static func number(of line: ArraySlice<UInt8>) -> UInt64? { AuditLine(line)?.number }

    public var isIntact: Bool { self.findings.isEmpty }

    /// The following lines are from this file.
    public mutating func begin(file: String) { self.place = Place(file: file) }

    /// - Parameter bytes: a line without its newline.
    public mutating func add(_ bytes: ArraySlice<UInt8>) {
        self.place.line += 1
        if bytes.isEmpty { return }
        guard let line = AuditLine(bytes) else {
            self.judgeUnread()
            self.unread = (bytes.count, self.place)
            return
        }
        self.judgeUnread(before: line)
        self.lineCount += 1
        self.missingCount += line.missing
        if line.missing > 0 {
            let reason = line.fields["reason"]?.text ?? ""
            self.remark("\(line.missing) lines could not be written before this one: \(reason)")
        }
        if !line.isIntact { self.find("line number \(line.number) was changed") }
        self.place(line)
    }

    /// The end of the last file.
    /// - Parameter torn: what stands behind its last newline.
    public mutating func end(torn: ArraySlice<UInt8> = []) {
        self.judgeUnread()
        for gap in self.gaps { self.find(Self.text(missing: gap.numbers), at: gap.place) }
        self.gaps = []
        if let expected {
            self.find("no line has the hash \(expected): the lines from there on were removed or replaced")
        }
        if torn.isEmpty { return }
        self.place.line += 1
        self.remark(
            "the last line is not complete: the agent is writing it, or ended while it did. "
                + "This does not mean that somebody changed the file"
        )
    }

    // MARK: - The chain

    private mutating func place(_ line: AuditLine) {
        let entry = Line(number: line.number, time: line.time, hash: line.hash)
        if line.isIntact, line.hash == self.expected { self.expected = nil }
        guard let last = self.last else {
            (self.first, self.last) = (entry, entry)
            if line.number > 1 {
                self.remark("the files begin with line number \(line.number): earlier ones are not among them")
            }
            return
        }
        switch line.number {
        case last.number + 1:
            if line.previous != last.hash {
                self.find(
                    "line number \(last.number) or this one was replaced: "
                        + "this line has the hash of another line before it"
                )
            }
        case (last.number + 2)...: self.note(gap: (last.number + 1)...(line.number - 1))
        case 1 where line.previous == AuditChain.beginning:
            self.find("a new chain begins here, after line number \(last.number)")
        default:
            let isMoved = self.fill(line.number)
            self.find(
                isMoved
                    ? "line number \(line.number) stands after line number \(last.number)"
                    : "line number \(line.number) appears again, after line number \(last.number)")
            // The chain goes on after the line with the highest number.
            return
        }
        self.last = entry
    }

    private mutating func note(gap: ClosedRange<UInt64>) {
        if self.gaps.count < Self.gapsMax {
            self.gaps.append((gap, self.place))
        } else {
            self.find(Self.text(missing: gap))
        }
    }

    /// Returns false if the number is in no gap.
    private mutating func fill(_ number: UInt64) -> Bool {
        guard let index = self.gaps.firstIndex(where: { $0.numbers.contains(number) }) else { return false }
        let gap = self.gaps.remove(at: index)
        if number < gap.numbers.upperBound {
            self.gaps.insert(((number + 1)...gap.numbers.upperBound, gap.place), at: index)
        }
        if number > gap.numbers.lowerBound {
            self.gaps.insert((gap.numbers.lowerBound...(number - 1), gap.place), at: index)
        }
        return true
    }

    private static func text(missing numbers: ClosedRange<UInt64>) -> String {
        numbers.count == 1
            ? "line number \(numbers.lowerBound) is missing before this one"
            : "the lines with numbers \(numbers.lowerBound) to \(numbers.upperBound) are missing before this one"
    }

    /// An agent that was killed while it wrote leaves a part of a line. The next start mentions its length.
    private mutating func judgeUnread(before line: AuditLine? = nil) {
        guard let unread = self.unread else { return }
        self.unread = nil
        if let line, line.event == "opened", line.isIntact, line.torn == unread.length {
            self.remark(
                "this line is not complete: the agent ended while it wrote it. "
                    + "This does not mean that somebody changed the file",
                at: unread.place)
        } else {
            self.find("this is not a line of an audit file, or it was changed", at: unread.place)
        }
    }

    // MARK: - Results

    private mutating func find(_ text: String, at place: Place? = nil) {
        guard self.findings.count < Self.findingsMax else { return self.furtherFindings += 1 }
        let place = place ?? self.place
        self.findings.append(Finding(file: place.file, line: place.line, text: text))
    }

    private mutating func remark(_ text: String, at place: Place? = nil) {
        guard self.remarks.count < Self.findingsMax else { return }
        let place = place ?? self.place
        self.remarks.append(Finding(file: place.file, line: place.line, text: text))
    }
}
