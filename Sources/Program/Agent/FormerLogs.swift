import Files
import FoundationEssentials
import Logging
import NIOPosix
import RaftRecovery
import Registry
import Server
import Storage
import Undo
import Units

/// Removes erased values from the logs that a recovery, a rejoin or a leave has set aside, and from rescued states.
///
/// Such a log may have the only copy of some writes. Its entries can't be edited: their checksums form a chain, and other servers
/// have the same entries. So its last state becomes a backup.
struct FormerLogs: Sendable {
    let server: Server
    let dataDirectory: String
    let logger: Logger

    /// The name of the file in a log's folder that has the index of the last order that was carried out there.
    static let record: String = "erased-values"
    /// A folder gets this ending before it is deleted, so that a crash leaves no part of a log under the old name.
    private static let doomed: String = ".deleting"

    /// Blocks.
    static func lastOrder(doneIn folder: String) -> UInt64 {
        OpenFile.text(of: "\(folder)/\(Self.record)").flatMap { UInt64($0) } ?? 0
    }

    /// The files with the name of a former log, such as an operator's `raft.left-ID.tar`. Blocks.
    func packed() throws -> [String] { try self.logs().filter { !Folder.exists($0) } }

    /// - Parameter done: the last order that this server has carried out.
    /// - Returns: what is deleted without a replacement, because it is damaged or the orders are no longer known.
    func erase(after done: UInt64, through order: UInt64, in present: Registry) async throws -> [String] {
        var backups = FormerStates(self.server, in: self.dataDirectory)
        backups.occasion = .repair
        var deleted: [String] = try await backups.erase(after: done, in: present)
        for folder in try await Self.blocking({ try self.paths(["rescued-"]).filter(Folder.exists) }) {
            // A rescue that was interrupted leaves these.
            try await Self.blocking { try Folder.remove(["snapshot-"], in: folder) }
            var rescued: FormerStates = backups
            rescued.place = folder
            deleted += try await rescued.erase(after: done, in: present)
        }
        for folder in try await Self.blocking({ try self.logs().filter(Folder.exists) }) {
            if try await !self.erase(folder, through: order, in: present, into: backups) { deleted.append(folder) }
        }
        return deleted
    }

    /// - Returns: false if the log's writes are lost.
    private func erase(_ folder: String, through order: UInt64, in present: Registry, into backups: FormerStates)
        async throws -> Bool
    {
        let done: UInt64? = try await Self.blocking {
            if folder.hasSuffix(Self.doomed) {
                try self.delete(folder)
                return nil
            }
            guard FileManager.default.fileExists(atPath: "\(folder)/\(LeftCluster.completed)") else {
                return Self.lastOrder(doneIn: folder)
            }
            // The cluster has all writes of a server that has left.
            try Folder.remove(["raft.db", "journal.db", "snapshots"], in: folder)
            return nil
        }
        guard let done, done != order else { return true }
        let clean: Registry? = try await Self.blocking {
            guard let state = try self.lastState(in: folder) else { return nil }
            let orders: Erasure? = .init(
                after: done < order ? done : 0, in: present, ofCluster: self.server.clusterID, unknownTo: state)
            return try orders?.cleaned(state, present: present).state
        }
        if let clean {
            // The next recovery may use the folder's name again.
            let name: String = "\(folder.dropFirst(self.dataDirectory.count + 1))-\(clean.shownIndex)"
            let path: String = try await backups.keep(clean, as: name)
            self.logger.notice(
                "a backup replaces a log that was set aside, because that may have erased values",
                metadata: ["log": "\(folder)", "file": "\(path)"])
        }
        try await Self.blocking { try self.delete(folder) }
        return clean != nil
    }

    /// Nil if nothing of the log can be read. Blocks.
    private func lastState(in folder: String) throws -> Registry? {
        var settings = StorageSettings()
        settings.reserveBytes = ByteCount(0)
        let log: LogStorage = try LogStorage(directory: folder, settings: settings)
        let found: Recovery = try log.recover(snapshots: try SnapshotStore(directory: "\(folder)/snapshots"))
        let owner: NodeID = log.identity.flatMap { NodeID(uuid: $0.node) } ?? NodeID.none
        // A log may have been set aside because one of its entries does not fit its state.
        let (state, error): (Registry, (any Error)?) = HeldState(found).applyingWhatFits(for: owner)
        if let reason = error.map({ "\($0)" }) ?? found.findings.first {
            self.logger.warning(
                "a log that was set aside is damaged: its backup may lack the writes after this index",
                metadata: ["log": "\(folder)", "index": "\(state.appliedIndex)", "reason": "\(reason)"])
        }
        return state.appliedIndex == LogIndex.zero ? nil : state
    }

    private func delete(_ folder: String) throws {
        let doomed: String = folder.hasSuffix(Self.doomed) ? folder : folder + Self.doomed
        if doomed != folder {
            if Folder.exists(doomed) { try FileManager.default.removeItem(atPath: doomed) }
            try PosixFileSystem().rename(folder, to: doomed)
            try Folder.synchronize(self.dataDirectory)
        }
        try FileManager.default.removeItem(atPath: doomed)
        try Folder.synchronize(self.dataDirectory)
    }

    private func logs() throws -> [String] { try self.paths(["raft.left-", LogCopy.namePrefix]) }

    private func paths(_ beginnings: [String]) throws -> [String] {
        try Folder.names(in: self.dataDirectory).filter { name in beginnings.contains { name.hasPrefix($0) } }
            .map { "\(self.dataDirectory)/\($0)" }
    }

    private static func blocking<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive(body)
    }
}

extension Folder {
    /// Removes the files and folders whose names have one of these beginnings, durably.
    static func remove(_ beginnings: [String], in folder: String) throws {
        for name in try Self.names(in: folder) where beginnings.contains(where: { name.hasPrefix($0) }) {
            try FileManager.default.removeItem(atPath: "\(folder)/\(name)")
        }
        try Self.synchronize(folder)
    }
}
