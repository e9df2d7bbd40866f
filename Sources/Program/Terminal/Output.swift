import Files
import FoundationEssentials
import Glibc
import Synchronization
import TextFiles
import Units

/// Writes results to standard output and errors to standard error.
public enum Output {
    /// A terminal gets no control characters but line ends, tabs and the marks of `head`. Other readers get the text as it is.
    public static func line(_ text: String) {
        let shown: String = self.isTerminal ? self.withoutControls(text, but: [self.bold, self.plain]) : text
        write(Array((shown + "\n").utf8))
    }

    /// A name within a line. A terminal gets no line end from it either.
    public static func name(_ text: String) -> String { self.isTerminal ? text.printable : text }

    public static let isTerminal: Bool = isatty(1) == 1
    private static let bold: String = "\u{1B}[1m"
    private static let plain: String = "\u{1B}[0m"

    /// All text for a terminal passes here.
    private static func withoutControls(_ text: String, but marks: ArraySlice<String> = []) -> String {
        guard let mark = marks.first else {
            return text.replacing("\r\n", with: "\n").printable(with: "?", keeping: "\n\t")
        }
        return text.split(separator: mark, omittingEmptySubsequences: false)
            .map { self.withoutControls(String($0), but: marks.dropFirst()) }.joined(separator: mark)
    }

    /// Other readers than a terminal get each byte as it is.
    public static func bytes(_ bytes: [UInt8]) {
        write(self.isTerminal ? Array(self.withoutControls(String(decoding: bytes, as: UTF8.self)).utf8) : bytes)
    }

    public static func error(_ text: String) {
        self.prompt(PlainText.showingSpaces(in: Secret.hidingShapes(in: text)) + "\n")
    }

    /// Writes to standard error, without a line end.
    /// - Parameter replacesLine: the text takes the place of the terminal's present line.
    static func prompt(_ text: String, replacesLine: Bool = false) {
        _ = OpenFile.write(Array(((replacesLine ? "\r\u{1B}[K" : "") + self.withoutControls(text)).utf8), to: 2)
    }

    private static let refusal = Mutex<Int32?>(nil)

    /// The errno of the first failed write to standard output. After such a failure, a command still continues and
    /// releases what it holds, for example a lock.
    public static var failure: Int32? { self.refusal.withLock { $0 } }

    private static func write(_ bytes: [UInt8]) {
        if self.failure != nil { return }
        if let error = OpenFile.write(bytes, to: 1) { self.refusal.withLock { $0 = error } }
    }

    /// The exit code of a command that ended with `code`. A command whose output could not be written has failed. If
    /// the reader has closed the pipe, SIGPIPE ends the process, as for other programs.
    public static func ending(_ code: Int32) -> Int32 {
        guard code == 0, let failure else { return code }
        if failure == EPIPE {
            _ = signal(SIGPIPE, SIG_DFL)
            _ = raise(SIGPIPE)
        }
        self.error("Error! Standard output can't be written: \(systemReason(failure).lowercased())")
        return 1
    }

    /// Aligns columns with two spaces between them, and no spaces at the end of a line. The first row is the header.
    public static func table(_ rows: [[String]]) -> String {
        let rows: [[String]] = rows.map { $0.map(\.printable) }
        var widths: [Int] = []
        for row in rows {
            for (column, cell) in row.enumerated() {
                if column == widths.count { widths.append(0) }
                widths[column] = max(widths[column], cell.count)
            }
        }
        return rows.map { row in
            var line = ""
            for (column, cell) in row.enumerated() {
                line += cell
                if column < row.count - 1 { line += String(repeating: " ", count: widths[column] - cell.count + 2) }
            }
            while line.last == " " { line.removeLast() }
            return line
        }.joined(separator: "\n")
    }

    /// Other people's text without the characters that steer a terminal.
    public static func harmless(_ text: String, atMost count: Int = .max) -> String {
        String(Substring(text.unicodeScalars.prefix(count))).printable + (text.unicodeScalars.count > count ? "…" : "")
    }

    /// Bold text, if standard output is a terminal and NO_COLOR is not set.
    public static func head(_ text: String) -> String {
        guard self.isTerminal, (ProcessInfo.processInfo.environment["NO_COLOR"] ?? "").isEmpty else { return text }
        return self.bold + text + self.plain
    }

    public static func print(table rows: [[String]]) {
        let lines = table(rows).split(separator: "\n", maxSplits: 1, omittingEmptySubsequences: false)
        line(([head(String(lines[0]))] + lines.dropFirst().map(String.init)).joined(separator: "\n"))
    }
}
