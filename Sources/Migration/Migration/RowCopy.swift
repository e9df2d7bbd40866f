import Authentication
import Certificates
import ClusterAPI
import ConsulImport
import Cryptography
import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Units

/// The commands that make Serai's keys, sessions and documents equal to those of Consul.
struct RowCopy {
    private(set) var copies: [LogCopy] = []
    private var commands: [LogCommand] = []
    private var rows: Registry = .init()
    private var bytes: Int = 0

    private static let batchBytes: Int = 256 * 1024
    /// Serai has such documents of its own, so they are never removed.
    private static let addedKinds: [String] = [MeshAuthorityState.kind, VirtualAddress.kind, AccessBootstrap.kind]

    /// - Parameter wanted: Consul's keys, sessions and documents.
    init(from present: Registry, to wanted: Registry) throws {
        // The end of a session changes its keys, so it comes before them.
        for session in present.allSessions().value where wanted.session(session.id).value == nil {
            self.add { $0.sessionDestroy.ids = [session.id] }
        }
        for session in wanted.allSessions().value where present.session(session.id).value != session {
            try self.add(bytes: 256) { try $0.load(.session(session)) }
        }
        for kind in Set(Translation.documentKinds.flatMap(\.kinds) + Self.addedKinds + [SessionTerms.kind]).sorted() {
            self.copyDocuments(kind, from: present, to: wanted)
        }
        for entry in present.allKeys where wanted.modifyIndex(ofKey: entry.key) == nil {
            self.add { $0.kvDelete.key = .init(entry.key.bytes) }
        }
        for entry in wanted.allKeys where present.kvEntry(entry.key).value != entry {
            try self.add(bytes: entry.key.count + entry.value.count) { try $0.load(.kv(entry)) }
        }
        self.endBatch()
    }

    /// Makes the copy the owner, without Consul. Its sessions can end again, and those with a failed check do so now.
    /// - Parameter finished: the record that says so. It is in the last entry.
    init(promoting present: Registry, sessions: [Session], with finished: MigrationRecord) throws {
        for session in sessions { try self.add(bytes: 256) { try $0.load(.session(session)) } }
        self.endBatch()
        var last: LogCopy = .init()
        last.commands = SessionTerms.ending(sessions, in: present) + [DocumentStore.putting(finished.document)]
        self.copies.append(last)
    }

    /// Removes the `SessionTerms` after a promotion.
    init(cleaning present: Registry) {
        self.copyDocuments(SessionTerms.kind, from: present, to: Registry())
        self.endBatch()
    }

    private mutating func copyDocuments(_ kind: String, from present: Registry, to wanted: Registry) {
        for document in wanted.documents(kind).value {
            let stored: Document? = present.document(kind, namedExactly: document.name).value
            if stored?.content == document.content || (stored != nil && kind == AccessBootstrap.kind) { continue }
            self.add(bytes: document.body.count) { $0.load(document) }
        }
        // The operator's token is replaced by Consul's. So the new documents come first.
        self.endBatch()
        for document in present.documents(kind).value
        where !Self.addedKinds.contains(kind) && wanted.document(kind, namedExactly: document.name).value == nil {
            self.add { $0 = DocumentStore.deleting(kind, document.name) }
        }
    }

    private mutating func add(_ fill: (inout LogCommand) -> Void) {
        var command: LogCommand = .init()
        fill(&command)
        self.commands.append(command)
        self.add(bytes: command.kvDelete.key.count) { _ in }
    }

    private mutating func add(bytes: Int, _ load: (inout Registry) throws -> Void) rethrows {
        try load(&self.rows)
        self.bytes += bytes + 128
        if self.bytes >= Self.batchBytes { self.endBatch() }
    }

    private mutating func endBatch() {
        if self.bytes == 0 { return }
        var copy: LogCopy = .init()
        (copy.commands, copy.rows) = (self.commands, .init(self.rows.encodedRows(.restorable)))
        self.copies.append(copy)
        (self.commands, self.rows, self.bytes) = ([], Registry(), 0)
    }
}

extension Registry {
    var allKeys: [KVEntry] { self.kvEntries(prefix: ByteKey([])).value }
}

extension Document {
    /// The fields that a copy keeps.
    fileprivate var content: Document {
        var document: Document = self
        document.modifyIndex = 0
        return document
    }
}

extension Translation {
    /// The rows for the mirror. Only Consul may end a session, so there it has no timer and no checks.
    func mirrored() throws -> Registry {
        var rows: Registry = try self.rows(withSessions: {
            ($0.ttl, $0.lockDelay, $0.nodeChecks, $0.serviceChecks, $0.behavior) = (.zero, .zero, [], [], .release)
        })
        for session in self.sessions { rows.load(try SessionTerms.document(of: session)) }
        return rows
    }

    /// The rows for the moment at which Serai takes over.
    /// - Parameter catalog: has the checks that the sessions will stand on.
    func final(on catalog: Registry) throws -> Registry {
        try self.rows(withSessions: { session in
            session.nodeChecks = session.nodeChecks.map { $0 == CatalogPlan.leaseCheck ? Registry.agentCheckID : $0 }
            session.keepChecks(in: catalog)
        })
    }

    /// A session on a moved machine whose check has failed or left, before Consul has heard of it. Serai would never end it.
    public func failedSession(in catalog: Registry) -> Session? {
        self.sessions.first { session in
            let node: ConsulNode? = self.state.catalog.nodes[ConsulNode.key(session.node)]
            guard node?.checks[ConsulNode.key(CatalogPlan.leaseCheck)] != nil else { return false }
            return (session.nodeChecks + session.serviceChecks).contains { id in
                let own: String = id == CatalogPlan.leaseCheck ? Registry.agentCheckID : id
                return catalog.check(own, onNode: session.node)?.status ?? .critical == .critical
            }
        }
    }

    private func rows(withSessions change: (inout Session) -> Void) throws -> Registry {
        var rows: Registry = self.rows
        for var session in self.sessions {
            change(&session)
            try rows.load(.session(session))
        }
        return rows
    }
}

extension Comparison {
    /// - Parameters: each side has the fields of its rows, by their names.
    init(_ kind: String, consul: [(ByteKey, [[UInt8]])], serai: [(ByteKey, [[UInt8]])]) {
        func digest(_ fields: [[UInt8]]) -> SHA256.Digest {
            var hash: SHA256 = .init()
            for field in fields {
                withUnsafeBytes(of: UInt64(field.count).bigEndian) { hash.update($0) }
                field.withUnsafeBytes { hash.update($0) }
            }
            return hash.finalize()
        }
        let sides: [[ByteKey: SHA256.Digest]] = [consul, serai].map { rows in
            Dictionary(rows.map { ($0.0, digest([$0.0.bytes] + $0.1)) }) { $1 }
        }
        let hashes: [String] = sides.map { Hex.encode(digest($0.sorted { $0.key < $1.key }.map(\.value.bytes)).bytes) }
        let names: [ByteKey] = hashes[0] == hashes[1] ? [] : Array(Set(sides[0].keys).union(sides[1].keys))
        self.init(
            kind: kind, consulRows: consul.count, seraiRows: serai.count, consulHash: hashes[0], seraiHash: hashes[1],
            differing: names.filter { sides[0][$0] != sides[1][$0] }.sorted().prefix(3).map(\.description))
    }

    static func fields(_ values: Any...) -> [[UInt8]] { values.map { Array("\($0)".utf8) } }

    /// Keys, sessions and documents.
    static func ofRecords(consul: Registry, serai: Registry) -> [Comparison] {
        func compare(_ kind: String, _ rows: (Registry) -> [(ByteKey, [[UInt8]])]) -> Comparison {
            Comparison(kind, consul: rows(consul), serai: rows(serai))
        }
        let keys: Comparison = compare("keys") { side in
            side.allKeys.map { entry in
                let numbers: [UInt8] = [entry.flags, entry.lockIndex, entry.createIndex, entry.modifyIndex]
                    .map(\.bigEndian).withUnsafeBytes { Array($0) }
                return (entry.key, [entry.value, Array(entry.session.utf8), numbers])
            }
        }
        let sessions: Comparison = compare("sessions") { side in
            side.allSessions().value.map {
                let texts: [String] = [$0.name, $0.node, $0.ttlText] + $0.nodeChecks + $0.serviceChecks
                return (
                    ByteKey($0.id), Self.fields(texts, $0.ttl.rawValue, $0.lockDelay.rawValue, $0.behavior.rawValue)
                )
            }
        }
        // A Consul without a mesh has no CA, and Serai keeps its own.
        let kinds = Translation.documentKinds.filter {
            $0.kinds != [MeshAuthorityState.kind] || !consul.documents(MeshAuthorityState.kind).value.isEmpty
        }
        return [keys, sessions]
            + kinds.map { name, kinds in
                compare(name) { side in
                    kinds.flatMap { side.documents($0).value }.map {
                        (ByteKey("\($0.kind)/\($0.name)"), [$0.body, Array($0.alias.utf8)])
                    }
                }
            }
    }
}
