import ClusterAPI
import ConsulRecords
import JSON
import MessagePack
import NIOCore
import Registry
import RestorePreview
import SnapshotArchive
import Units

/// The content of Consul's backup. Keys and the catalog are Serai's rows already. The other records wait for `Translation`.
public struct ConsulState: Sendable {
    public private(set) var index: UInt64 = 0
    /// When the backup was made, in nanoseconds since 1970. Nil if it does not say.
    public private(set) var made: UInt64?
    public private(set) var catalog: ConsulCatalog = .init()
    /// This registry has only keys.
    public private(set) var keys: Registry = .init()
    public private(set) var keyCount: Int = 0
    /// The bytes of all keys and values.
    public private(set) var keyBytes: Int = 0
    public var records: [ConsulRecord.Kind: [JSONValue]] = [:]
    /// The reader's omissions and remarks.
    private(set) var notes: ImportReport = .init()
    private var recordBytes: Int = 0

    /// As JSON, all records but keys and the catalog may have this many bytes. In memory they take several times as many.
    private static let mostRecordBytes: Int = 256 << 20
    private static let usualValueBytes: Int = 512 * 1024

    public init() {}

    /// - Parameter seeing: gets each key, which is not kept then.
    public mutating func add(_ record: ConsulRecord, seeing: ((KVEntry) -> Void)? = nil) throws(DamagedState) {
        switch record.kind {
        case .key?: self.add(key: record.value, seeing)
        case .registration?: self.catalog.add(registration: try record.json)
        case .tombstone?, .chunks?, .federation?, .freeAddress?, .resource?, .peerRoots?, .peerSecrets?: break
        case .peering?:
            let name: String = record.value["Name"].text
            self.notes.leftOut.add(
                "Peerings. Establish them anew under the same names, with Serai on both sides. Their exports, intentions "
                    + "and resolvers come along", name.isEmpty ? nil : name)
        case let kind?:
            let json: JSONValue = try record.json
            if kind == .index, json.text("Key") != "acl-token-bootstrap" { return }
            self.recordBytes += json.encoded().count
            guard self.recordBytes <= Self.mostRecordBytes else {
                throw DamagedState("its tokens, entries and the like have more than \(Self.mostRecordBytes) bytes")
            }
            self.records[kind, default: []].append(json)
        // Consul Enterprise has a record for each namespace and partition, also for the default ones.
        case nil where [65, 69].contains(record.type) && record.value["Name"].text == "default":
            if try !record.json[field: "ACLs"].fields.values.allSatisfy(\.isEmpty) {
                self.notes.leftOut.add("The policies and roles that all tokens of the default namespace get")
            }
        case nil:
            let what: String = record.type < 64 ? "that this version does not know" : "of Consul Enterprise"
            self.notes.leftOut.add("Records \(what)", "type \(record.type)")
        }
    }

    private mutating func add(key record: PackedValue, _ seeing: ((KVEntry) -> Void)?) {
        let entry: KVEntry = .init(
            key: ByteKey(record["Key"].bytes), value: record["Value"].bytes, flags: record["Flags"].number,
            lockIndex: record["LockIndex"].number, session: record["Session"].text,
            createIndex: record["CreateIndex"].number, modifyIndex: max(record["ModifyIndex"].number, 1))
        let scopes: [String] = [record["Namespace"].text, record["Partition"].text]
        guard !entry.key.isEmpty, scopes.allSatisfy({ $0.isEmpty || $0 == "default" }) else {
            return self.notes.leftOut.add("Keys of other namespaces, or without a name", entry.key.description)
        }
        if entry.value.count > Self.usualValueBytes {
            self.notes.remarks.add(
                "Values above 512 KiB. To write them again, raise limits.kv_max_value_size", entry.key.description)
        }
        self.keyCount += 1
        self.keyBytes += entry.key.count + entry.value.count
        if let seeing { seeing(entry) } else { try? self.keys.load(.kv(entry)) }
    }

    /// - Parameter description: the archive's `meta.json`.
    mutating func finish(lastIndex: UInt64, description: [UInt8]?) throws(DamagedState) {
        let meta: JSONValue = description.flatMap { try? JSONValue.parse($0) } ?? .null
        self.index = max(lastIndex, meta.number("Index"))
        guard self.index < Registry.largestIndexFloor / 2 else { throw DamagedState("its index is \(self.index)") }
        // The id is `TERM-INDEX-MILLISECONDS`.
        if meta.number("Index") > 0,
            let milliseconds = meta.text("ID").split(separator: "-").last.flatMap({ UInt64($0) })
        {
            self.made = min(milliseconds, 9_000_000_000_000) * 1_000_000
        }
    }

    /// All of Serai's indexes are above this. Consul may have gone on after the backup, and clients have seen that.
    public var indexFloor: UInt64 { self.index + Registry.importGap }
}

/// A backup of either kind.
public enum BackupContent: Sendable {
    case consul(ConsulState)
    /// The pieces of the SQLite file.
    case serai(ByteSource)

    /// Reads a backup of Consul to its end, and of Serai's own only the beginning.
    /// - Parameter seeing: gets each of Consul's keys, which is not kept then.
    /// - Throws: `ClusterError.refused` for a damaged archive, and the errors of the source.
    public init(reading archive: @escaping ByteSource, seeing: ((KVEntry) -> Void)? = nil) async throws {
        let unpacker: Unpacker = .init(archive)
        var piece: ByteBuffer? = try await unpacker.next()
        guard let first = piece?.readableBytesView.first, RecordReader.recognizes(first) else {
            self = .serai(SnapshotPackage.pieces(piece) { try await unpacker.next() })
            return
        }
        var (state, reader, size): (ConsulState, RecordReader, UInt64) = (ConsulState(), RecordReader(), 0)
        do {
            while let bytes = piece {
                size += UInt64(bytes.readableBytes)
                guard size <= 2 * Registry.largestRestore, state.keyBytes <= Registry.largestRestore else {
                    throw DamagedState("it holds more than \(Registry.largestRestore) bytes")
                }
                for record in try reader.feed(bytes.readableBytesView) { try state.add(record, seeing: seeing) }
                piece = try await unpacker.next()
            }
            for record in try reader.finish() { try state.add(record, seeing: seeing) }
            let description: [UInt8]? = await unpacker.description
            if description == nil, await unpacker.isArchive { throw DamagedState("it lacks meta.json or SHA256SUMS") }
            try state.finish(lastIndex: reader.lastIndex ?? 0, description: description)
        } catch let error as DamagedState {
            throw SnapshotPackage.refusal(error.description)
        }
        self = .consul(state)
    }
}
