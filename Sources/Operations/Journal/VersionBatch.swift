import Registry
import Storage
import Undo
import Units

/// Sorts the changes of the log into pages, one for each writer.
struct VersionBatch {
    /// Changes whose old values can't be kept.
    private(set) var lost: [VersionSpan] = []
    private var pages: [VersionPage] = []
    /// The place of each writer's newest page.
    private var places: [Int64: Int] = [:]
    private var previous: (by: String, folder: ArraySlice<UInt8>, place: Int)?
    private let budget: Int

    /// A page ends with the log entry that fills it. Small pages let an eviction take little.
    private static let pageBytes: Int = 128 << 10
    /// SQLite stores no blob of a gigabyte.
    private static let treeBytesMax: Int = 256 << 20
    /// Keys in random folders must not get a page each.
    private static let foldersMax: Int = 16

    init(budget: Int) { self.budget = budget }

    /// In the order of their last entries.
    var finished: [VersionPage] { self.pages.filter { !$0.isEmpty }.sorted { $0.span.last < $1.span.last } }

    mutating func add(_ entry: LoggedChanges) {
        guard let first = entry.changes.firstIndex(where: Self.isCovered) else { return }
        var isKept: Bool = true
        var isTree: Bool = false
        for change in entry.changes[first...] {
            if case .key(let key) = change, Self.isCovered(change), key.before == nil, key.after == nil {
                isKept = false
            }
            guard case .keys(let tree) = change else { continue }
            isTree = true
            isKept = isKept && tree.hasKeys && tree.bytes <= min(self.budget, Self.treeBytesMax)
        }
        let place: Int = self.place(for: entry, first: entry.changes[first], isAlone: isTree || !isKept)
        self.pages[place].add(entry, keepsValues: isKept)
        if !isKept { self.lost.append(self.pages[place].span) }
        if isTree || !isKept || self.pages[place].bytes.count >= Self.pageBytes {
            (self.places[self.pages[place].span.owner], self.previous) = (nil, nil)
        }
    }

    fileprivate static func isCovered(_ change: Change) -> Bool {
        switch change {
        case .key(let key): key.kind != .locked && key.kind != .unlocked
        case .keys: true
        case .document(let before, let after): (after ?? before).flatMap { RecordKind(of: $0) } != nil
        case .node, .service, .check, .restored: false
        }
    }

    /// Without access control, no write has an author. Each top folder of keys then counts as a writer.
    private mutating func place(for entry: LoggedChanges, first: Change, isAlone: Bool) -> Int {
        var folder: ArraySlice<UInt8> = []
        if entry.by.isEmpty, case .key(let change) = first,
            let slash = change.key.bytes.firstIndex(of: UInt8(ascii: "/"))
        {
            folder = change.key.bytes[...slash]
        }
        if !isAlone, let previous, previous.folder == folder, previous.by == entry.by { return previous.place }
        var owner: Int64 = Self.owner(entry.by, folder)
        if self.places.count >= Self.foldersMax, self.places[owner] == nil { owner = Self.owner(entry.by, []) }
        if isAlone || self.places[owner] == nil {
            self.places[owner] = self.pages.count
            self.pages.append(
                VersionPage(VersionSpan(owner: owner, author: entry.by, first: entry.index, last: entry.index)))
        }
        let place: Int = self.places[owner] ?? 0
        self.previous = (entry.by, folder, place)
        return place
    }

    /// Negative, unlike the owners of general losses.
    private static func owner(_ author: String, _ folder: ArraySlice<UInt8>) -> Int64 {
        Int64(bitPattern: KeyContent(value: Array(author.utf8) + [0] + folder, flags: 0).fingerprint | 1 << 63)
    }
}

extension VersionPage {
    fileprivate mutating func add(_ entry: LoggedChanges, keepsValues: Bool) {
        let time: UInt64 = entry.shownTime
        self.span.last = entry.index
        (self.span.time, self.span.wallTime) = (max(self.span.time, time), entry.wallTime)
        for change in entry.changes where VersionBatch.isCovered(change) {
            switch change {
            case .key(let key):
                self.span.include(key: key.key)
                if keepsValues { self.append(key, index: entry.index, time: time) }
            case .keys(let tree):
                self.span.include(key: tree.prefix)
                if keepsValues { tree.forEach { self.append($0, index: entry.index, time: time) } }
            case .document(let before, let after):
                self.span.hasDocuments = true
                let subject: RecordChange.Subject = .document(before: before, after: after)
                if keepsValues {
                    self.append(RecordChange(index: entry.index, time: time, by: entry.by, subject: subject))
                }
            case .node, .service, .check, .restored: break
            }
        }
    }
}

extension LoggedChanges {
    var shownTime: UInt64 { self.timeOfDay == 0 ? self.wallTime : self.timeOfDay }

    /// The bytes of the old and new values that it keeps in memory.
    var valueBytes: Int {
        var bytes: Int = 0
        for change in self.changes {
            if case .key(let key) = change { bytes += (key.before?.value.count ?? 0) + (key.after?.value.count ?? 0) }
            if case .keys(let tree) = change { bytes += tree.bytes }
        }
        return bytes
    }

    /// Its rows stay the same. The journal records a loss of old values.
    var withoutValues: LoggedChanges {
        var entry: LoggedChanges = self
        entry.changes = self.changes.map { change in
            if case .key(let key) = change { return .key(KeyChange(key: key.key, kind: key.kind)) }
            guard case .keys(var tree) = change else { return change }
            tree.dropKeys()
            return .keys(tree)
        }
        return entry
    }
}
