import AgentLink
import ClusterAPI
import Diagnosis
import HTTPAPI
import LocalAgent
import Logging
import NodeParts
import OperatorRoutes
import Protocol
import Registry
import Server
import Storage
import Units

// Adapters that implement one module's protocols with the types of another.

/// Stores the local agent's rows in `local.db`, and renewals in `local.ttl`.
final class LocalStore: LocalStateStore {
    private let thread: BlockingThread
    private let box: Box
    private let place: FullDisk

    // Unchecked: only `thread` uses it.
    private final class Box: @unchecked Sendable {
        var storage: AgentStorage?
        let renewals: RenewalFile
        private let logger: Logger
        private var hasWarned: Bool = false

        init(directory: String, _ logger: Logger) {
            (self.renewals, self.logger) = (RenewalFile(directory: directory), logger)
        }

        /// The agent works without that file, so a failure only causes a warning, once until the next success.
        @discardableResult
        func withRenewals<Value>(_ body: (RenewalFile) throws -> Value) -> Value? {
            do {
                let value: Value = try body(self.renewals)
                self.hasWarned = false
                return value
            } catch {
                if exchange(&self.hasWarned, with: true) { return nil }
                self.logger.warning(
                    "can't use \(self.renewals.path): after a crash, TTL checks may expire up to a minute early",
                    metadata: ["error": "\(error)"])
                return nil
            }
        }
    }

    private init(_ thread: BlockingThread, _ box: Box, _ place: FullDisk) {
        self.thread = thread
        self.box = box
        self.place = place
    }

    /// - Parameter node: the node's name for the error message when the disk is full.
    static func open(directory: String, node: String, _ logger: Logger) async throws -> LocalStore {
        let thread = BlockingThread(name: "serai-local")
        let box: Box = .init(directory: directory, logger)
        try await thread.run {
            box.storage = try Self.checked(in: directory, logger)
        }
        return LocalStore(thread, box, FullDisk(node: node, folder: directory))
    }

    /// An empty file would take the node's services out of the catalog, so the operator decides about a damaged one.
    private static func checked(in directory: String, _ logger: Logger) throws -> AgentStorage {
        let (path, files): (String, PosixFileSystem) = ("\(directory)/local.db", PosixFileSystem())
        let isLost: Bool = try files.size(path) ?? 0 == 0 && files.size("\(directory)/local.lock") != nil
        if isLost {
            logger.warning(
                "\(path) is missing or empty: services and checks that came over the API must be registered again")
        }
        do {
            let storage: AgentStorage = try AgentStorage(directory: directory)
            _ = try storage.rows()
            if storage.hasLostChanges {
                logger.warning(
                    "\(path)-wal is missing or cut short: check the services and checks that came over the API before the last stop"
                )
            }
            return storage
        } catch {
            guard case .corrupt(let text) = error else { throw error }
            let paths: [String] = try [path, "\(path)-wal"].filter { try files.size($0) != nil }
            throw AgentFailure(
                "\(path) is damaged (\(text)). Move it aside. Services and checks that came over the API must then be "
                    + "registered again:\n  \(Words.setAside(paths))")
        }
    }

    /// Closes the file. Later changes are not stored.
    func close() async {
        let box = self.box
        try? await self.thread.run { box.storage = nil }
        self.thread.close()
    }

    func load() async throws -> [StoredRow] {
        let box = self.box
        return try await self.thread.run {
            guard let storage = box.storage else { throw ClusterError.shuttingDown }
            var rows: [StoredRow] = try storage.rows().compactMap { row in
                StoredRow.Kind(rawValue: row.kind).map { StoredRow(kind: $0, id: row.id, bytes: row.bytes) }
            }
            let places: [Int] = rows.indices.filter { rows[$0].kind == .checkState }
            let records: [ByteKey: RenewalFile.Record]? = box.withRenewals { try $0.load(places.map { rows[$0].id }) }
            for place in places {
                guard let record = records?[ByteKey(rows[place].id)] else { continue }
                rows[place].renewal = StoredRenewal(from: record.from, until: record.until)
            }
            return rows
        }
    }

    func renew(check id: String, _ renewal: StoredRenewal) {
        // If the disk is so slow that the queue is full, the next report or the stop writes the expiry.
        _ = self.thread.post { [box = self.box] in
            if box.storage != nil { box.withRenewals { try $0.write((renewal.from, renewal.until), for: id) } }
        }
    }

    func apply(_ changes: [StoredChange]) async throws {
        let box = self.box
        let rows = changes.map { change -> AgentStorage.RowChange in
            switch change {
            case .put(let row): .put(.init(kind: row.kind.rawValue, id: row.id, bytes: row.bytes))
            case .remove(let kind, let id): .remove(kind: kind.rawValue, id: id)
            }
        }
        let place = self.place
        try await self.thread.run {
            guard let storage = box.storage else { throw ClusterError.shuttingDown }
            do throws(StorageError) {
                try storage.apply(rows)
            } catch {
                // `catch .diskFull` crashes Swift 6.2, which builds the tests for arm64.
                if case .diskFull = error { throw place }
                throw error
            }
            for case .remove(.checkState, let id) in changes { box.withRenewals { try $0.release(id) } }
        }
    }
}

/// Reads a node's catalog entries on a server, from the server's own registry.
struct ServerCatalog: CatalogReader {
    let server: Server

    func node(_ name: String) async throws -> CatalogNode? {
        let registry: Registry = try await self.server.view(.default, timeout: .seconds(10)).registry
        var node: CatalogNode? = CatalogNode(name, in: registry)
        node?.hasRemovals = !RemovalOrder.documents(on: name, in: registry).isEmpty
        // The leader may have revived the node before this read.
        let start: UInt64 =
            self.server.lastIndexAtStart.rawValue &+ registry.shownIndex &- registry.appliedIndex.rawValue
        if let life = registry.check(Registry.agentCheckID, onNode: name),
            life.modifyIndex > max(start, life.createIndex)
        {
            node?.hasFailed = true
        }
        return node
    }
}

/// Reads a node's catalog entries on a client agent, from its server.
struct AgentCatalog: CatalogReader {
    let link: AgentLink

    func node(_ name: String) async throws -> CatalogNode? {
        var node: CatalogNode? = CatalogNode(
            try await self.link.nodeCatalog(name), intervalFactor: self.link.intervalFactor)
        if self.link.hasFailed { node?.hasFailed = true }
        node?.hasRemovals = self.link.hasRemovals
        return node
    }
}

struct ServerDebug: DebugAPI {
    let server: Server

    func log(from: LogIndex?, count: Int) async throws(ClusterError) -> LogSummary {
        try await self.server.logSummary(from: from, count: count)
    }

    func snapshots() async throws(ClusterError) -> [SnapshotSummary] { try await self.server.snapshotSummaries() }
}
