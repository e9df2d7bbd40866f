import ClusterAPI
import JSON
import Registry
import Units

/// `/v1/internal/debug/log`. The command line also prints it for a stopped server.
public struct LogDocument: Codable, Sendable {
    public struct Row: Codable, Sendable {
        public var index: UInt64
        public var term: UInt64
        public var bytes: Int
        public var entry: String
    }

    public var node: String?
    public var cluster: String?
    public var format: Int
    public var term: UInt64
    public var votedFor: String?
    public var firstIndex: UInt64
    public var lastIndex: UInt64
    /// Only a running server knows the commit index and the applied index.
    public var commitIndex: UInt64?
    public var appliedIndex: UInt64?
    public var promisedIndex: UInt64?
    public var quarantinedUntil: UInt64?
    public var findings: [String] = []
    public var entries: [Row]
}

extension LogDocument {
    public init(_ log: LogSummary) {
        self.init(
            node: log.node, cluster: log.cluster, format: log.format, term: log.term.rawValue,
            votedFor: log.votedFor?.uuid, firstIndex: log.firstIndex.rawValue, lastIndex: log.lastIndex.rawValue,
            commitIndex: log.commitIndex.rawValue, appliedIndex: log.appliedIndex.rawValue,
            promisedIndex: log.promisedIndex.rawValue, quarantinedUntil: log.quarantinedUntil?.rawValue,
            entries: log.entries.map {
                Row(index: $0.index.rawValue, term: $0.term.rawValue, bytes: $0.bytes, entry: $0.text)
            })
    }
}

/// `/v1/internal/debug/snapshot`. The command line also prints it for a stopped server.
public struct SnapshotDocument: Codable, Sendable {
    public var name: String
    public var index: UInt64?
    public var term: UInt64?
    public var servers: String?
    public var bytes: UInt64
    public var rows: JSONMap<UInt64>
    public var flaw: String?

    public init(_ snapshot: SnapshotSummary) {
        (self.name, self.index, self.term) = (snapshot.name, snapshot.index?.rawValue, snapshot.term?.rawValue)
        (self.servers, self.bytes) = (snapshot.servers.nilIfEmpty, snapshot.bytes)
        (self.rows, self.flaw) = (JSONMap(snapshot.rows), snapshot.flaw)
    }
}

/// `/v1/operator/journal`
public struct JournalChange: Codable, Sendable {
    public var ID: UInt64
    public var Index: UInt64
    public var Time: String
    public var Kind: String
    public var Action: String
    /// The name of a key need not be UTF-8.
    var Name: JSONPiece
    public var Service: String
    public var ServiceID: String
    public var Node: String
    public var Before: String
    public var After: String
    public var Fields: [String]
    public var Text: String
    public var By: String
    public var ByName: String
    public var Count: UInt64
    var Value: JSONPiece?

    public var name: String { self.Name.value.text ?? "" }
    public var value: [UInt8]? { self.Value?.value.text.flatMap { try? Base64.decode($0) } }
}

extension JournalChange {
    /// - Parameter name: what the author's token is called; "" if it has no name or is no token.
    public init(_ row: JournalRow, by name: String) {
        self.init(
            ID: row.id, Index: row.index.rawValue, Time: RFC3339.format(row.shownTime), Kind: row.kind.rawValue,
            Action: row.action.rawValue, Name: JSONPiece { $0.string(bytes: row.name.bytes) }, Service: row.service,
            ServiceID: row.instance, Node: row.node, Before: row.before, After: row.after, Fields: row.fields,
            Text: row.text, By: row.by, ByName: name, Count: row.count,
            Value: row.value.map { value in JSONPiece { $0.base64(value) } })
    }
}
