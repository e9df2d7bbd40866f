import Registry
import Storage
import Undo
import Units

/// Changes of one writer with their old values, in the order of the log. A page holds whole log entries, and is sealed as one.
///
/// Format: the byte 1, then the changes. Each has `Marks`, and its index and time as differences from the change before. A key
/// follows with its name, the flags and value before, and the flags, size and fingerprint after. A document follows with both
/// versions. Numbers are in LEB128, and byte strings follow their length.
struct VersionPage {
    private struct Marks: OptionSet {
        let rawValue: UInt8
        static let document = Marks(rawValue: 1)
        static let before = Marks(rawValue: 2)
        static let after = Marks(rawValue: 4)
        static let lockedBefore = Marks(rawValue: 8)
        static let lockedAfter = Marks(rawValue: 16)
        static let erased = Marks(rawValue: 32)
    }

    struct Unreadable: Error {}

    private(set) var bytes: [UInt8] = [Self.format]
    var span: VersionSpan
    private var previous: (index: UInt64, time: UInt64) = (0, 0)

    private static let format: UInt8 = 1

    init(_ span: VersionSpan) { self.span = span }

    var isEmpty: Bool { self.bytes.count == 1 }

    // MARK: - Writing

    mutating func append(_ change: KeyChange, index: LogIndex, time: UInt64) {
        self.append(key: change.key, change.before, change.after.map(KeyVersion.init), index, time, [])
    }

    mutating func append(_ change: RecordChange) {
        var marks: Marks = change.isErased ? .erased : []
        switch change.subject {
        case .key(let key, let before, let after):
            let content: KeyContent? = before.map {
                KeyContent(value: $0.value ?? [], flags: $0.flags, isLocked: $0.isLocked)
            }
            self.append(key: key, content, after, change.index, change.time, marks)
        case .document(let before, let after):
            if before != nil { marks.insert(.before) }
            if after != nil { marks.insert(.after) }
            self.begin(marks.union(.document), change.index, change.time)
            for case let document? in [before, after] { self.append(document) }
        }
    }

    private mutating func append(
        key: ByteKey, _ before: KeyContent?, _ after: KeyVersion?, _ index: LogIndex, _ time: UInt64, _ marks: Marks
    ) {
        var marks: Marks = marks
        if let before { marks.formUnion(before.isLocked ? Marks.before.union(.lockedBefore) : .before) }
        if let after { marks.formUnion(after.isLocked ? Marks.after.union(.lockedAfter) : .after) }
        self.begin(marks, index, time)
        self.append(key.bytes)
        if let before {
            self.append(before.flags)
            self.append(before.value)
        }
        guard let after else { return }
        self.append(after.flags)
        self.append(UInt64(after.size))
        self.append(after.fingerprint)
    }

    private mutating func begin(_ marks: Marks, _ index: LogIndex, _ time: UInt64) {
        self.bytes.append(marks.rawValue)
        self.append(index.rawValue &- self.previous.index)
        self.append(time &- self.previous.time)
        self.previous = (index.rawValue, time)
    }

    /// Only a session owns documents of these kinds.
    private mutating func append(_ document: Document) {
        let session: String = if case .session(let id) = document.owner { id } else { "" }
        for text in [document.kind, document.name, document.alias, session] { self.append(Array(text.utf8)) }
        self.append(document.body)
        self.append(document.createIndex)
        self.append(document.modifyIndex)
    }

    private mutating func append(_ number: UInt64) {
        var rest: UInt64 = number
        while rest >= 0x80 {
            self.bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        self.bytes.append(UInt8(rest))
    }

    private mutating func append(_ string: [UInt8]) {
        self.append(UInt64(string.count))
        self.bytes += string
    }

    // MARK: - Reading

    /// Visits the changes until `body` returns false.
    /// - Parameter isWanted: it sees the key, or nil for a document. Others cost no allocation.
    static func read(
        _ bytes: [UInt8], by author: String, where isWanted: (LogIndex, UInt64, ArraySlice<UInt8>?) -> Bool,
        _ body: (RecordChange) -> Bool
    ) throws(Unreadable) {
        guard bytes.first == Self.format else { throw Unreadable() }
        var reader = Reader(bytes: bytes)
        var (index, time): (UInt64, UInt64) = (0, 0)
        while reader.position < bytes.count {
            let marks = Marks(rawValue: UInt8(truncatingIfNeeded: try reader.number()))
            index &+= try reader.number()
            time &+= try reader.number()
            let subject: RecordChange.Subject
            if marks.contains(.document) {
                let before: Document? = marks.contains(.before) ? try reader.document() : nil
                subject = .document(before: before, after: marks.contains(.after) ? try reader.document() : nil)
                guard isWanted(LogIndex(index), time, nil) else { continue }
            } else {
                let key: Range<Int> = try reader.range()
                let old: (flags: UInt64, value: Range<Int>)? =
                    marks.contains(.before) ? (try reader.number(), try reader.range()) : nil
                let after: KeyVersion? = marks.contains(.after) ? try reader.version(marks.contains(.lockedAfter)) : nil
                guard isWanted(LogIndex(index), time, bytes[key]) else { continue }
                let before: KeyContent? = old.map {
                    KeyContent(value: Array(bytes[$0.value]), flags: $0.flags, isLocked: marks.contains(.lockedBefore))
                }
                subject = .key(ByteKey(Array(bytes[key])), before: before.map(KeyVersion.init), after: after)
            }
            let change = RecordChange(
                index: LogIndex(index), time: time, by: author, subject: subject, isErased: marks.contains(.erased))
            guard body(change) else { return }
        }
    }

    private struct Reader {
        let bytes: [UInt8]
        var position: Int = 1

        mutating func number() throws(Unreadable) -> UInt64 {
            var (number, shift): (UInt64, UInt64) = (0, 0)
            while self.position < self.bytes.count, shift < 64 {
                let byte: UInt8 = self.bytes[self.position]
                self.position += 1
                number |= UInt64(byte & 0x7F) << shift
                if byte < 0x80 { return number }
                shift += 7
            }
            throw Unreadable()
        }

        mutating func range() throws(Unreadable) -> Range<Int> {
            let count: Int = .init(clamping: try self.number())
            guard count <= self.bytes.count - self.position else { throw Unreadable() }
            self.position += count
            return self.position - count..<self.position
        }

        mutating func text() throws(Unreadable) -> String {
            let range: Range<Int> = try self.range()
            return String(decoding: self.bytes[range], as: UTF8.self)
        }

        mutating func version(_ isLocked: Bool) throws(Unreadable) -> KeyVersion {
            let (flags, size): (UInt64, UInt64) = (try self.number(), try self.number())
            return KeyVersion(
                size: Int(UInt32(clamping: size)), flags: flags, isLocked: isLocked, fingerprint: try self.number())
        }

        mutating func document() throws(Unreadable) -> Document {
            var document = Document(kind: try self.text(), name: try self.text(), alias: try self.text(), body: [])
            let session: String = try self.text()
            if !session.isEmpty { document.owner = .session(session) }
            let body: Range<Int> = try self.range()
            document.body = Array(self.bytes[body])
            (document.createIndex, document.modifyIndex) = (try self.number(), try self.number())
            return document
        }
    }
}
