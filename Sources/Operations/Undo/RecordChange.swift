import Registry
import Units

/// A version of a key, as the journal keeps it.
public struct KeyVersion: Sendable {
    /// Nil for the version after a change. The next change or the present state has it.
    public var value: [UInt8]?
    public var size: Int
    public var flags: UInt64
    public var isLocked: Bool
    /// See `KeyContent.fingerprint`.
    public var fingerprint: UInt64

    public init(_ content: KeyContent) {
        (self.value, self.size, self.flags) = (content.value, content.value.count, content.flags)
        (self.isLocked, self.fingerprint) = (content.isLocked, content.fingerprint)
    }

    public init(size: Int, flags: UInt64, isLocked: Bool, fingerprint: UInt64) {
        (self.size, self.flags, self.isLocked, self.fingerprint) = (size, flags, isLocked, fingerprint)
    }

    /// True if the value and the flags are equal. Nil stands for a key that does not exist.
    public static func areSame(_ left: KeyVersion?, _ right: KeyVersion?) -> Bool {
        left?.fingerprint == right?.fingerprint && left?.size == right?.size && left?.flags == right?.flags
    }
}

/// One change of a record, with the record's version before it.
public struct RecordChange: Sendable {
    /// Nil stands for a record that does not exist.
    public enum Subject: Sendable {
        case key(ByteKey, before: KeyVersion?, after: KeyVersion?)
        indirect case document(before: Document?, after: Document?)
    }

    public var index: LogIndex
    /// The time of day in nanoseconds since 1970.
    public var time: UInt64
    /// A token's accessor or a node's name; "" if unknown.
    public var by: String
    public var subject: Subject
    /// If true, the versions are empty: they tell only whether the record existed.
    public var isErased: Bool

    public init(index: LogIndex, time: UInt64, by: String, subject: Subject, isErased: Bool = false) {
        (self.index, self.time, self.by, self.subject, self.isErased) = (index, time, by, subject, isErased)
    }

    /// The names before and after the change. Empty for a key.
    public var documents: [DocumentName] {
        guard case .document(let before, let after) = self.subject else { return [] }
        return [before, after].compactMap { $0.flatMap { DocumentName($0) } }
    }

    /// The bytes of its versions.
    public var size: Int {
        switch self.subject {
        case .key(_, let before, let after): (before?.size ?? 0) + (after?.size ?? 0)
        case .document(let before, let after): (before?.body.count ?? 0) + (after?.body.count ?? 0)
        }
    }

    public mutating func erase() {
        self.isErased = true
        switch self.subject {
        case .key(let key, let before, let after):
            let empty = KeyVersion(KeyContent(value: [], flags: 0))
            self.subject = .key(key, before: before.map { _ in empty }, after: after.map { _ in empty })
        case .document(var before, var after):
            before?.body = []
            after?.body = []
            self.subject = .document(before: before, after: after)
        }
    }
}
