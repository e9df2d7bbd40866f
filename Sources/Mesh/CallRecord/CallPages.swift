import FoundationEssentials
import Units

/// The stored record of calls: a table for each of the last hours, one for each day before them, and a head.
public struct CallPages: Sendable {
    /// A span of time.
    public struct Span: Hashable, Sendable {
        var start: UInt64
        var length: UInt64

        static let (hour, day): (UInt64, UInt64) = (3_600, 86_400)

        init(of length: UInt64, around time: UInt64) { (self.start, self.length) = (time - time % length, length) }

        var end: UInt64 { self.start + self.length }
        /// The name of its document.
        var name: String { "\(self.start)+\(self.length)" }

        init?(name: String) {
            let parts: [UInt64] = name.split(separator: "+").compactMap { UInt64($0) }
            guard parts.count == 2, parts[0] < 1 << 40, [Self.hour, Self.day].contains(parts[1]) else { return nil }
            self.init(of: parts[1], around: parts[0])
        }
    }

    struct Head: Sendable, Codable {
        /// How far the calls of one process are stored.
        struct Cursor: Sendable, Codable {
            var run: UInt64
            var through: UInt64
            /// When it last reported.
            var heard: UInt64
            /// True once it has sent all its calls, and has said that it stops. It is stored as a fourth number, 1.
            var hasStopped: Bool

            init(run: UInt64, through: UInt64, heard: UInt64, hasStopped: Bool) {
                (self.run, self.through, self.heard, self.hasStopped) = (run, through, heard, hasStopped)
            }

            init(from decoder: any Decoder) throws {
                var list: any UnkeyedDecodingContainer = try decoder.unkeyedContainer()
                self.init(
                    run: try list.decode(UInt64.self), through: try list.decode(UInt64.self),
                    heard: try list.decode(UInt64.self), hasStopped: !list.isAtEnd)
            }

            func encode(to encoder: any Encoder) throws {
                let numbers: [UInt64] = [self.run, self.through, self.heard]
                try (self.hasStopped ? numbers + [1] : numbers).encode(to: encoder)
            }
        }

        /// When the record began, and when it was last written, in seconds since 1970.
        var began: UInt64
        var written: UInt64
        /// The history in which it was written. In another one, calls since then are lost.
        var history: UInt64
        var cursors: [Cursor]
    }

    public static let headName: String = "head"
    /// In seconds. A monthly job is still there.
    public static let retention: UInt64 = 35 * Span.day

    /// Nil before the first write, and if it is lost.
    var head: Head?
    /// True if there is a record, and its head is missing or can't be read.
    public let hasLostHead: Bool
    var pages: [Span: [UInt8]] = [:]

    /// - Parameter documents: the bodies, by name.
    public init(_ documents: [String: [UInt8]]) {
        let head: Head? = documents[Self.headName].flatMap { try? JSONDecoder().decode(Head.self, from: Data($0)) }
        (self.head, self.hasLostHead) = (head, head == nil && !documents.isEmpty)
        for (name, body) in documents { if let span = Span(name: name) { self.pages[span] = body } }
    }

    /// Adds calls to their hours, moves the hours of the days before yesterday into those days, and drops old days.
    /// - Returns: the documents that change, by name. An empty body deletes one.
    func changes(adding hours: [Span: CallTable], _ head: Head) -> [String: [UInt8]] {
        let now: UInt64 = head.written
        var (tables, changes): ([Span: CallTable], [String: [UInt8]]) = ([:], [:])
        func add(to span: Span, _ body: (inout CallTable) -> Void) {
            if tables[span] == nil { tables[span] = self.table(of: span) }
            body(&tables[span, default: CallTable()])
        }
        func home(of hour: Span) -> Span {
            let day: Span = .init(of: Span.day, around: hour.start)
            return day.end + Span.day <= now ? day : hour
        }
        for (hour, calls) in hours { add(to: home(of: hour)) { $0.add(calls) } }
        for span in self.pages.keys where home(of: span) != span {
            add(to: home(of: span)) { $0.add(self.table(of: span)) }
            changes[span.name] = []
        }
        for (span, table) in tables { changes[span.name] = table.page }
        // Only one old day goes with each write, so a clock that is wrong for a moment does not end the record.
        let days: [Span] = Set(self.pages.keys).union(tables.keys).filter { $0.length == Span.day }
            .sorted { $0.start > $1.start }
        let oldest: [Span] = days.suffix(1).filter { $0.end + Self.retention <= now }
        for day in days.dropFirst(Int(Self.retention / Span.day) + 2) + oldest { changes[day.name] = [] }
        changes[Self.headName] = (try? JSONEncoder().encode(head)).map { Array($0) } ?? []
        return changes
    }

    private func table(of span: Span) -> CallTable {
        var table: CallTable = .init()
        if let page = self.pages[span], !table.add(bytes: page) { table.addGap(at: span.end) }
        return table
    }

    /// Parses a duration as Go does, which may begin with days: `35d`, `1d12h`. The result is in seconds.
    public static func seconds(_ text: String) -> UInt64? {
        let parts: [Substring] = text.split(separator: "d", maxSplits: 1, omittingEmptySubsequences: false)
        guard let days = parts.count == 2 ? UInt16(parts[0]) : 0, let rest = parts.last,
            let time = parts.count == 2 && rest.isEmpty ? Nanoseconds.zero : GoDuration.parse(String(rest))
        else { return nil }
        let seconds: UInt64 = UInt64(days) * Span.day + time.rawValue / 1_000_000_000
        return seconds > 0 ? seconds : nil
    }
}
