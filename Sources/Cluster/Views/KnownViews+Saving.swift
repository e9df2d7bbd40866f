import ClusterAPI
import FoundationEssentials
import Registry
import Units

/// An agent's views at one moment. With them, an agent that starts while no server answers goes on with what it knew.
public struct SavedViews: Sendable {
    struct View {
        let topic: ViewTopic
        let rows: PartialRegistry
        let index: UInt64
        let lastContact: Nanoseconds
        let unconfirmed: Nanoseconds
    }

    /// The form on the disk. Times are in nanoseconds.
    private struct File: Codable {
        struct View: Codable {
            let kind: UInt32
            let key: Data
            let rows: Data
            let index: UInt64
            let lastContact: UInt64
            let unconfirmed: UInt64
        }

        let history: UInt64
        let applied: UInt64
        /// The time of saving, since 1970.
        let savedAt: UInt64
        var views: [View] = []
    }

    /// The maximum size of all rows. Views that don't fit are left out.
    private static let rowBytesMax: Int = 16 << 20
    /// Rows and keys are in Base64. In a file of 0.5.0, each of 4,096 views may have a key of 4 KiB beside them.
    public static let fileBytesMax: Int = 64 << 20

    public let position: HistoryPosition
    /// The most important ones first.
    let views: [View]
    /// How many views of the file were left out. A newer version may have written them.
    public let unreadable: Int

    /// The other datacenters that have views here.
    public var datacenters: [String] { Set(self.views.compactMap(\.topic.datacenter)).sorted() }

    init(position: HistoryPosition, views: [View]) {
        self.position = position
        self.views = views
        self.unreadable = 0
    }

    /// - Parameter wallTime: in nanoseconds since 1970.
    public init(bytes: [UInt8], at wallTime: UInt64) throws {
        let file: File = try JSONDecoder().decode(File.self, from: Data(bytes))
        // Time counts in both directions, so that a clock that was set back does not make the views young.
        let passed: UInt64 = max(wallTime, file.savedAt) - min(wallTime, file.savedAt)
        func aged(_ time: UInt64) -> Nanoseconds { Nanoseconds(min(time, 1 << 61) + min(passed, 1 << 61)) }
        self.position = HistoryPosition(history: HistoryID(file.history), applied: LogIndex(file.applied))
        self.views = file.views.compactMap { view in
            var rows: PartialRegistry = .init()
            guard let topic = ViewTopic(kind: view.kind, key: [UInt8](view.key)),
                (try? rows.apply([UInt8](view.rows))) != nil
            else { return nil }
            return View(
                topic: topic, rows: rows, index: view.index, lastContact: aged(view.lastContact),
                unconfirmed: aged(view.unconfirmed))
        }
        self.unreadable = file.views.count - self.views.count
    }

    /// - Parameter wallTime: when this value was made, in nanoseconds since 1970.
    /// - Returns: the bytes, and the topics that did not fit.
    public func encoded(at wallTime: UInt64) throws -> (bytes: [UInt8], omitted: [ViewTopic]) {
        var file: File = .init(
            history: self.position.history?.rawValue ?? 0, applied: self.position.applied.rawValue, savedAt: wallTime)
        var room: Int = Self.rowBytesMax
        var omitted: [ViewTopic] = []
        for view in self.views {
            guard view.rows.bytes <= room,
                let rows = view.rows.registry.part(view.topic).difference(from: nil, bytesMax: room)
            else {
                omitted.append(view.topic)
                continue
            }
            room -= rows.count + view.topic.key.count
            file.views.append(
                File.View(
                    kind: view.topic.kind, key: Data(view.topic.key), rows: Data(rows), index: view.index,
                    lastContact: view.lastContact.rawValue, unconfirmed: view.unconfirmed.rawValue))
        }
        return ([UInt8](try JSONEncoder().encode(file)), omitted)
    }
}

// When the views are saved.
extension KnownViews {
    /// The catalog may change all the time. Older rows do little harm, because they say how old they are.
    static let catalogSaveTime: Nanoseconds = .seconds(10)
    private static let newViewSaveTime: Nanoseconds = .seconds(1)
    /// Without changes, the file is written only to keep the ages right.
    private static let quietSaveTime: Nanoseconds = .seconds(300)

    public init(_ settings: ViewSettings, restoring saved: SavedViews, at now: Instant) {
        self.init(settings)
        (self.position, self.savedAt) = (saved.position, now)
        for view in saved.views.prefix(settings.viewsMax) {
            let age: ViewAge = .init(restoredAt: now, lastContact: view.lastContact, unconfirmed: view.unconfirmed)
            self.views[view.topic] = View(
                number: self.nextNumber(), topic: view.topic, lastUse: now, shared: SharedRows(view.rows),
                shown: (SharedRegistry(view.rows.registry), age), digest: view.rows.digest, index: view.index,
                isRestored: true)
        }
    }

    /// True if the file lacks something, if only the newest ages.
    public var hasUnsaved: Bool { self.saveDue != nil || !self.views.isEmpty }

    /// What must be written now. The values of keys may be secrets, so they never reach the disk.
    public mutating func save(at now: Instant) -> SavedViews {
        (self.saveDue, self.savedAt) = (nil, now)
        let ranked: [(view: SavedViews.View, rank: (Int, Nanoseconds, UInt64))] = self.views.compactMap { topic, view in
            guard !topic.isOfKeys, let age = self.age(of: view) else { return nil }
            let saved: SavedViews.View = .init(
                topic: topic, rows: view.rows, index: view.index, lastContact: age.lastContact(at: now),
                unconfirmed: age.unconfirmed(at: now))
            let worth: Int = topic.isOfDocuments ? 0 : self.namesNothing(topic) ? 2 : 1
            return (saved, (worth, now.since(view.lastUse), view.number))
        }
        return SavedViews(position: self.position, views: ranked.sorted { $0.rank < $1.rank }.map(\.view))
    }

    mutating func note(_ reported: HistoryPosition?, at now: Instant) {
        let position: HistoryPosition = reported ?? self.position
        let isNamed: Bool = position.history != self.position.history
        self.position = HistoryPosition(
            history: position.history, applied: max(self.position.applied, position.applied))
        if !self.views.isEmpty, isNamed || now.since(self.savedAt) > Self.quietSaveTime {
            self.wantSave(within: Self.newViewSaveTime, at: now)
        }
    }

    /// Documents contain the intentions. A denial must not be lost with the process.
    mutating func wantSave(afterChangeOf topic: ViewTopic, isFirst: Bool, at now: Instant) {
        if topic.isOfKeys { return }
        // Questions for ever new names must not keep the disk busy.
        let time: Nanoseconds = isFirst && self.views.count <= 256 ? Self.newViewSaveTime : Self.catalogSaveTime
        self.wantSave(within: topic.isOfDocuments ? .zero : time, at: now)
    }

    mutating func wantSave(within time: Nanoseconds, at now: Instant) {
        if let due = self.saveDue, due <= now + time { return }
        self.saveDue = now + time
        self.directives.append(.save(after: time))
    }
}

extension ViewTopic {
    public var isOfKeys: Bool { if case .keys = self { true } else { false } }
    var isOfDocuments: Bool { if case .documents = self { true } else { false } }
}
