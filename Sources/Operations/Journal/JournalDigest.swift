import AccessPolicy
import Admission
import Certificates
import ClusterAPI
import MeshPolicy
import PreparedQueries
import Registry
import Storage
import Units

/// Turns the changes of the log into the rows of the journal. The rows depend only on the log, so they are the same on every
/// server.
///
/// A program may change thousands of keys in a second, and nobody reads thousands of lines. So a kind gets only some rows for
/// each second of the log's time. One more row then says how many changes followed.
struct JournalDigest: Sendable {
    /// The last entry of the log whose changes are in the journal.
    private(set) var through = LogIndex.zero
    private(set) var lastID: UInt64 = 0
    /// The time of the newest row in nanoseconds since 1970.
    private(set) var newest: UInt64 = 0
    private var counts: [JournalRow.Kind: UInt64] = [:]
    /// The rows that stand for further changes in this second.
    private var rests: [JournalRow.Kind: JournalRow] = [:]

    static let secondNanoseconds: UInt64 = 1_000_000_000
    private static let longestText = 500
    /// A row counts once more for so many bytes of the names that it copies from its service and its node.
    private static let copiedBytes = 4096

    static func mostRows(of kind: JournalRow.Kind) -> UInt64 {
        switch kind {
        case .check: 500
        case .service, .node, .admission: 200
        case .key, .intention, .config, .query, .token, .policy, .role, .authority, .restore: 100
        }
    }

    /// - Returns: new rows, and rows that replace earlier ones with the same id.
    mutating func add(_ changes: [LoggedChanges]) -> [JournalRow] {
        var rows: [JournalRow] = []
        var counted: Set<JournalRow.Kind> = []
        // Under load, nearly all changes only raise the count of further keys. They are added up here first.
        var (keys, countsKeys): (UInt64, Bool) = (0, false)
        for entry in changes where entry.index > self.through {
            self.through = entry.index
            if entry.wallTime / Self.secondNanoseconds != self.newest / Self.secondNanoseconds {
                self.rests[.key]?.count += keys
                rows += self.endSecond(counted)
                (counted, keys, countsKeys) = ([], 0, false)
            }
            self.newest = max(self.newest, entry.wallTime)
            for change in entry.changes {
                if case .key = change, countsKeys {
                    keys += 1
                    continue
                }
                self.add(change, of: entry, into: &rows, &counted)
                countsKeys = counted.contains(.key)
            }
        }
        self.rests[.key]?.count += keys
        return rows + counted.compactMap { self.rests[$0] }
    }

    private mutating func endSecond(_ counted: Set<JournalRow.Kind>) -> [JournalRow] {
        defer { (self.counts, self.rests) = ([:], [:]) }
        return counted.compactMap { self.rests[$0] }
    }

    private mutating func add(
        _ change: Change, of entry: LoggedChanges, into rows: inout [JournalRow], _ counted: inout Set<JournalRow.Kind>
    ) {
        guard let kind = Self.kind(of: change) else { return }
        if self.counts[kind, default: 0] >= Self.mostRows(of: kind) {
            var rest = self.rests[kind] ?? self.row(kind, .changed, "", entry)
            if self.rests[kind] == nil { rest.count = 0 }
            if case .keys(let tree) = change { rest.count += UInt64(tree.count) } else { rest.count += 1 }
            self.rests[kind] = rest
            counted.insert(kind)
            return
        }
        let made = self.rows(of: change, kind, entry)
        self.counts[kind, default: 0] += UInt64(
            made.reduce(made.count) { $0 + ($1.service.utf8.count + $1.node.utf8.count) / Self.copiedBytes })
        rows += made
    }

    private mutating func row(
        _ kind: JournalRow.Kind, _ action: JournalRow.Action, _ name: String, _ entry: LoggedChanges
    ) -> JournalRow {
        self.row(kind, action, ByteKey(name), entry)
    }

    private mutating func row(
        _ kind: JournalRow.Kind, _ action: JournalRow.Action, _ name: ByteKey, _ entry: LoggedChanges
    ) -> JournalRow {
        self.lastID += 1
        var row = JournalRow(
            id: self.lastID, index: entry.index, wallTime: entry.wallTime, by: entry.by, kind: kind, action: action,
            name: name)
        row.timeOfDay = entry.timeOfDay
        return row
    }

    // MARK: - Across restarts

    var state: JournalStorage.State {
        var state: JournalStorage.State = [
            "through": self.through.rawValue, "last-id": self.lastID, "newest": self.newest,
        ]
        for (kind, count) in self.counts { state["count-\(kind.rawValue)"] = count }
        for (kind, rest) in self.rests { state["rest-\(kind.rawValue)"] = rest.id }
        return state
    }

    init() {}

    /// - Parameter rows: finds the rows with these ids.
    init(_ state: JournalStorage.State, rows: ([UInt64]) throws(StorageError) -> [JournalRow]) throws(StorageError) {
        self.through = Self.through(state)
        self.lastID = state["last-id"] ?? 0
        self.newest = state["newest"] ?? 0
        for kind in JournalRow.Kind.allCases {
            self.counts[kind] = state["count-\(kind.rawValue)"]
            if let id = state["rest-\(kind.rawValue)"] { self.rests[kind] = try rows([id]).first }
        }
    }

    static func through(_ state: JournalStorage.State) -> LogIndex { LogIndex(state["through"] ?? 0) }

    // MARK: - What a change means

    /// Nil for what the journal leaves out.
    private static func kind(of change: Change) -> JournalRow.Kind? {
        switch change {
        case .key, .keys: .key
        case .node: .node
        case .service: .service
        case .check(let before, let after):
            before?.id ?? after?.id == Registry.agentCheckID ? .node : .check
        case .document(let before, let after):
            AdmissionEvent(before, after) != nil ? .admission : (after ?? before).flatMap(Self.kind(of:))
        case .restored: .restore
        }
    }

    private static func kind(of document: Document) -> JournalRow.Kind? {
        switch document.kind {
        case AccessToken.kind: .token
        case StoredAccessPolicy.kind: .policy
        case AccessRole.kind: .role
        case PreparedQuery.kind: .query
        case MeshAuthorityState.kind: .authority
        case AutopilotSettings.kind: .config
        case ConfigEntry.Kind.serviceIntentions.rawValue: .intention
        default: ConfigEntry.Kind(rawValue: document.kind) == nil ? nil : .config
        }
    }

    private mutating func rows(of change: Change, _ kind: JournalRow.Kind, _ entry: LoggedChanges) -> [JournalRow] {
        switch change {
        case .key(let change): return [self.row(of: change, entry)]
        case .keys(let tree):
            var row = self.row(.key, .deleted, tree.prefix, entry)
            row.count = UInt64(tree.count)
            return [row]
        case .node(let before, let after):
            guard let node = after ?? before else { return [] }
            var row = self.row(.node, Self.action(before, after), node.name, entry)
            row.node = node.name
            (row.before, row.after) = (before?.address ?? "", after?.address ?? "")
            if let before, let after { row.fields = before.changedFields(to: after) }
            return [row]
        case .service(let before, let after):
            guard let service = after ?? before else { return [] }
            var row = self.row(.service, Self.action(before, after), service.id, entry)
            (row.service, row.instance, row.node) = (service.name, service.id, service.node)
            (row.before, row.after) = (before?.meta["version"] ?? "", after?.meta["version"] ?? "")
            if let before, let after { row.fields = before.changedFields(to: after) }
            return [row]
        case .check(let before, let after): return self.row(before, after, entry).map { [$0] } ?? []
        case .document(let before, let after):
            if let event = AdmissionEvent(before, after) {
                var row = self.row(.admission, event.action, event.name, entry)
                row.node = event.node
                return [row]
            }
            if kind == .intention { return self.intentions(before, after, entry) }
            return (after ?? before).map { [self.row(of: $0, kind, Self.action(before, after), entry)] } ?? []
        case .restored: return [self.row(.restore, .changed, "", entry)]
        }
    }

    private static func action<Row>(_ before: Row?, _ after: Row?) -> JournalRow.Action {
        before == nil ? .created : after == nil ? .deleted : .changed
    }

    private mutating func row(of change: KeyChange, _ entry: LoggedChanges) -> JournalRow {
        let action: JournalRow.Action =
            switch change.kind {
            case .created: .created
            case .changed: .changed
            case .deleted: .deleted
            case .locked: .locked
            case .unlocked: .unlocked
            }
        return self.row(.key, action, change.key, entry)
    }

    private mutating func row(_ before: HealthCheck?, _ after: HealthCheck?, _ entry: LoggedChanges) -> JournalRow? {
        guard let check = after ?? before else { return nil }
        let isAgent = check.id == Registry.agentCheckID
        // The node's own row says that it was deregistered.
        if isAgent, after == nil { return nil }
        let isLost = after?.status == .critical
        var row =
            isAgent
            ? self.row(.node, isLost ? .lost : .found, check.node, entry)
            : self.row(.check, Self.action(before, after), check.id, entry)
        (row.service, row.instance, row.node) = (check.serviceName, check.serviceID, check.node)
        (row.before, row.after) = (before?.status.rawValue ?? "", after?.status.rawValue ?? "")
        row.text = after.map { Self.short($0.output) } ?? ""
        return row
    }

    private static func short(_ text: String) -> String {
        text.utf8.count <= self.longestText
            ? text : String(decoding: text.utf8.prefix(self.longestText), as: UTF8.self) + "…"
    }

    private mutating func row(
        of document: Document, _ kind: JournalRow.Kind, _ action: JournalRow.Action, _ entry: LoggedChanges
    ) -> JournalRow {
        var row = self.row(kind, action, document.name, entry)
        switch kind {
        case .token: row.text = AccessToken(document)?.description ?? ""
        // Their aliases are their names.
        case .policy, .role: row.name = ByteKey(document.alias)
        case .query: row.text = document.alias
        case .config:
            row.name = ByteKey("\(document.kind)/\(document.name)")
            if let need = ConfigEntry.Kind(rawValue: document.kind)?.needToRead(document.name),
                need.resource == .service
            {
                row.service = document.name
            }
        case .node, .service, .check, .key, .intention, .admission, .authority, .restore: break
        }
        return row
    }

    /// The intentions of a destination are stored together, so their differences are found here.
    private mutating func intentions(_ before: Document?, _ after: Document?, _ entry: LoggedChanges) -> [JournalRow] {
        func bySource(_ document: Document?) -> [String: Intention] {
            let intentions = document.flatMap { ConfigEntry($0) }?.allIntentions ?? []
            return Dictionary(intentions.map { ($0.sourceText, $0) }) { first, _ in first }
        }
        let (old, new) = (bySource(before), bySource(after))
        var rows: [JournalRow] = []
        for source in Set(old.keys).union(new.keys).sorted() {
            let (was, became) = (old[source], new[source])
            guard let intention = became ?? was, was?.rule != became?.rule else { continue }
            var row = self.row(.intention, Self.action(was, became), source, entry)
            row.service = intention.destination
            (row.before, row.after) = (was?.rule.word ?? "", became?.rule.word ?? "")
            rows.append(row)
        }
        return rows
    }
}

extension Intention.Rule {
    fileprivate var word: String {
        switch self {
        case .action(let action): action.rawValue
        case .permissions: "by request"
        }
    }
}

extension Node {
    fileprivate func changedFields(to other: Node) -> [String] {
        var names: [String] = []
        if self.id != other.id { names.append("ID") }
        if self.address != other.address { names.append("Address") }
        if self.taggedAddresses != other.taggedAddresses { names.append("TaggedAddresses") }
        if self.meta != other.meta { names.append("Meta") }
        return names
    }
}

extension ServiceInstance {
    fileprivate func changedFields(to other: ServiceInstance) -> [String] {
        var names: [String] = []
        if self.name != other.name { names.append("Service") }
        if self.tags != other.tags { names.append("Tags") }
        if self.address != other.address || self.taggedAddresses != other.taggedAddresses { names.append("Address") }
        if self.port != other.port { names.append("Port") }
        if self.portsJSON != other.portsJSON { names.append("Ports") }
        if self.meta != other.meta { names.append("Meta") }
        if (self.weightPassing, self.weightWarning) != (other.weightPassing, other.weightWarning) {
            names.append("Weights")
        }
        if self.proxyJSON != other.proxyJSON { names.append("Proxy") }
        if self.connectJSON != other.connectJSON { names.append("Connect") }
        if self.localityJSON != other.localityJSON { names.append("Locality") }
        return names
    }
}
