import Raft
import Registry
import Units

/// Reads the snapshots in a directory for operators, without changing them.
public enum SnapshotInspector {
    public struct Summary: Equatable, Sendable {
        /// The file name without its extension: `snapshot-<index>-<term>`.
        public var name: String
        /// Nil when the description is damaged.
        public var meta: SnapshotMeta?
        public var bytes: UInt64
        /// The number of rows in each table, in the order of loading; empty when the file can't be read.
        public var rows: [TableCount]
        /// Why the snapshot is unusable; nil when it is usable.
        public var flaw: String?
    }

    public struct TableCount: Equatable, Sendable {
        public var table: String
        public var rows: UInt64
    }

    /// All snapshots, newest first. Every byte of them is read.
    /// - Parameter inUse: true while a server uses the snapshots. Then only their SHA-256 is checked, because a test
    ///   load would need the server's memory a second time. A snapshot that is deleted meanwhile is left out.
    public static func summaries(_ store: SnapshotStore, inUse: Bool = false) throws(StorageError) -> [Summary] {
        var summaries: [Summary] = []
        for name in try store.described() {
            let path = store.path(name, "db")
            let size = try store.fileSystem.size(path)
            var summary = Summary(
                name: name, meta: try store.description(name), bytes: size ?? 0, rows: [], flaw: nil)
            if let meta = summary.meta {
                do throws(StorageError) {
                    if inUse { try store.check(path, meta) } else { _ = try store.load(meta) }
                } catch {
                    summary.flaw = "\(error)"
                }
            } else {
                summary.flaw = "its description is damaged"
            }
            if inUse, summary.flaw != nil, try store.fileSystem.size(store.path(name, "meta")) == nil { continue }
            if let rows = try? Self.counts(store, name) { summary.rows = rows }
            summaries.append(summary)
        }
        return summaries
    }

    private static func counts(_ store: SnapshotStore, _ name: String) throws -> [TableCount] {
        let file = try SQLiteFile(
            path: store.path(name, "db"), vfs: store.fileSystem.vfsName, readOnly: true, firstStatements: [])
        return try SnapshotSchema.loadOrder.map { table, _ in
            TableCount(table: table, rows: UInt64(try file.integer("SELECT count(*) FROM \(table)") ?? 0))
        }
    }
}
