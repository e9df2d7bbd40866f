import AccessPolicy
import MeshPolicy
import PreparedQueries
import Registry
import Units

/// An operator's order to erase the old values of records. It reaches each server through the log, as a document.
public struct Erasure: Sendable {
    public static let kind: String = ErasedName.documentKind
    /// So many orders stay in the state, for a server that gets a snapshot instead of the log.
    public static let kept: Int = 64
    public let selectors: [RecordSelector]

    public init(_ selectors: [RecordSelector]) { self.selectors = selectors }

    public init?(_ document: Document) {
        guard document.kind == Self.kind else { return nil }
        self.selectors = ErasedName.all(in: document).compactMap { line in
            RecordKind(rawValue: line.kind).map { RecordSelector($0, line.name, isPrefix: line.isPrefix) }
        }
    }

    /// - Parameter cluster: the id of the cluster. With it, the order outlasts a restore and a recovery.
    public func document(id: String, cluster: String? = nil) -> Document {
        let lines: [String] = self.selectors.map {
            "\($0.kind.rawValue) \($0.isPrefix ? "prefix" : "exact") \(Base64.encode($0.name.bytes))\n"
        }
        return Document(kind: Self.kind, name: id, body: Array(lines.joined().utf8) + (cluster.map(Self.mark) ?? []))
    }

    /// The last line of a body. Older versions skip it.
    private static func mark(of cluster: String) -> [UInt8] { Array("cluster \(cluster)\n".utf8) }
}

extension Erasure {
    /// The orders that were given to this cluster. A restore by an older version may have brought others.
    private static func orders(in state: Registry, ofCluster cluster: String) -> [Document] {
        let mark: [UInt8] = Self.mark(of: cluster)
        return state.documents(Self.kind).value.filter {
            $0.modifyIndex > state.restoreIndex || $0.body.suffix(mark.count).elementsEqual(mark)
        }
    }

    /// The index of the last order. Nil if there is none.
    public static func last(in state: Registry, ofCluster cluster: String) -> UInt64? {
        // 0.6.0 has deleted each order at once. Its index still tells how far the log may have the values.
        let deleted: UInt64 = state.documentIndex(Self.kind)
        return deleted > state.restoreIndex
            ? deleted : Self.orders(in: state, ofCluster: cluster).map(\.modifyIndex).max()
    }

    /// The orders after an index, as one. Nil if the state may have dropped some of them.
    /// - Parameter former: another state. The orders that it has are left out, because its values are newer than those.
    public init?(after index: UInt64, in state: Registry, ofCluster cluster: String, unknownTo former: Registry? = nil)
    {
        let orders: [Document] = Self.orders(in: state, ofCluster: cluster).filter {
            $0.modifyIndex > index && former?.document(Self.kind, namedExactly: $0.name).value == nil
        }
        guard orders.count < Self.kept else { return nil }
        self.init(orders.compactMap { Erasure($0) }.flatMap(\.selectors))
    }

    /// Gives a backup the cluster's orders instead of its own, for the servers that have not carried them out yet.
    public static func carry(from present: Registry, ofCluster cluster: String, into backup: inout Registry) {
        let orders: [Document] = Self.orders(in: present, ofCluster: cluster).map { order in
            var marked: Document = order
            marked.body = Erasure(order)?.document(id: order.name, cluster: cluster).body ?? order.body
            return marked
        }
        backup.replaceDocuments(of: Self.kind, by: orders)
    }

    /// True while the state may keep an old value, in the result of a transaction or in an unfinished restore.
    public func hasRemains(in state: Registry) -> Bool {
        state.hasRemains(erasedBy: self.document(id: ""))
    }

    /// Makes a copy of an earlier state for a backup. Each chosen record gets its present value, or goes if it has none.
    /// - Returns: nil if the state has no old values of these records.
    public func applied(to former: Registry, present: Registry) throws -> Registry? {
        let (clean, isChanged): (Registry, Bool) = try self.cleaned(former, present: present)
        return isChanged ? clean : nil
    }

    /// Like `applied`, but it always returns the copy, which has no results of requests.
    public func cleaned(_ former: Registry, present: Registry) throws -> (state: Registry, isChanged: Bool) {
        var (clean, isChanged): (Registry, Bool) = (Registry(), self.hasRemains(in: former))
        var (outdated, replacements): (Registry, [Document]) = (Registry(), [])
        for document in self.documents(in: former) {
            let now: Document? = present.document(document.kind, namedExactly: document.name).value
            if now?.body == document.body { continue }
            isChanged = true
            outdated.load(document)
            guard let now else { continue }
            var replacement: Document = document
            replacement.body = now.body
            replacements.append(replacement)
        }
        var leftOut: Set<[UInt8]> = []
        outdated.forEachRow(.restorable) { row in
            if case .meta(let key, let value) = row { leftOut.insert(Array(key.utf8) + value) }
        }
        try former.forEachRow { row in
            switch row {
            case .kv(var entry) where self.selectors.contains(where: { $0.chooses(key: entry.key.bytes[...]) }):
                let now: [UInt8]? = present.kvEntry(entry.key).value?.value
                isChanged = isChanged || now != entry.value
                guard let now else { return }
                entry.value = now
                try clean.load(Row.kv(entry))
            case .meta(let key, let value) where leftOut.contains(Array(key.utf8) + value): return
            // These may have values too, and a restore does not read them.
            case .dedupClient, .dedupResult, .restoreStaging, .restoreChunk: return
            default: try clean.load(row)
            }
        }
        for document in replacements { clean.load(document) }
        return (clean, isChanged)
    }

    private func documents(in state: Registry) -> [Document] {
        let kinds: [String] =
            ConfigEntry.Kind.allCases.map(\.rawValue)
            + [StoredAccessPolicy.kind, AccessRole.kind, BindingRule.kind, PreparedQuery.kind]
        return kinds.flatMap { state.documents($0).value }.filter { document in
            DocumentName(document).map { name in self.selectors.contains { $0.chooses(name) } } ?? false
        }
    }
}

/// How far one server is with the erasures that it has applied.
public struct ErasureProgress: Sendable, Codable {
    public var IsDone: Bool
    /// Why the last attempt has failed.
    public var Problem: String?
    /// The files into which an operator has packed former logs. They stay.
    public var Kept: [String] = []

    public init(isDone: Bool) { self.IsDone = isDone }
}

/// The part of a server that removes erased values from its files.
public protocol ErasureSource: Sendable {
    var clusterID: String { get }

    /// Returns early when the erasures in the present state are done.
    func erasureProgress(within time: Nanoseconds) async -> ErasureProgress
}
