import Backups
import Calls
import Certificates
import ClusterAPI
import ConsulImport
import Forwarding
import HTTPAPI
import Logging
import MeshCA
import MeshPolicy
import Migration
import NIOCore
import NIOPosix
import OperatorRoutes
import Registry
import RestorePreview
import Server
import SnapshotArchive
import Undo
import Units

/// Saves a server's state, and restores backups of Serai and of Consul.
struct ServerSnapshots: SnapshotAPI {
    let server: Server
    let scheduler: BackupScheduler
    let formerStates: FormerStates
    let eraser: Eraser
    let calls: CallKeeper
    let logger: Logger

    var scheduled: BackupStatus { self.scheduler.status }

    func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot {
        if !stale { await self.calls.saveAtLeader() }
        let backup = try await self.server.backup(stale: stale)
        return SavedSnapshot(index: backup.index.rawValue, bytes: BodyStream(next: backup.archive))
    }

    func read(_ archive: BodyStream) async throws(ClusterError) -> ReadBackup { try await self.open(archive).backup }

    func restore(_ archive: BodyStream) async throws(ClusterError) -> (former: String, nextStep: String?) {
        var (former, revocations): (String, [Document]) = ("", [])
        try await self.server.restore { () async throws(ClusterError) in
            let (backup, floor) = try await self.open(archive)
            if let origin = RestoreComparison.origin(of: backup.state, unless: self.server.identity.datacenter) {
                self.logger.warning("the backup is from another datacenter", metadata: ["from": "\(origin)"])
            }
            for note in backup.imported?.leftOut ?? [] {
                self.logger.warning(
                    "the restore leaves out a part of Consul's backup",
                    metadata: ["what": "\(note.text)", "names": "\(note.names.first.joined(separator: ","))"])
            }
            try await self.formerStates.demandRoom()
            var state: Registry = backup.state
            let present: Registry = try await self.server.view(.default, timeout: .seconds(10)).registry
            Erasure.carry(from: present, ofCluster: self.server.clusterID, into: &state)
            RevocationTable.carry(from: present, into: &state)
            return (state, floor)
        } saving: { () async throws(ClusterError) in
            former = try await self.formerStates.keepPresent()
            revocations = self.server.currentView?.reading { RevocationTable.all(in: $0) } ?? []
            self.logger.notice("the state from before the restore is kept", metadata: ["file": "\(former)"])
        }
        // Some may have been written while the backup was on its way through the log.
        let late: [Document] =
            self.server.currentView?.reading { RevocationTable.missing(of: revocations, in: $0) } ?? []
        do { if !late.isEmpty { try await DocumentStore(self.server).putAll(late) } } catch {
            self.logger.warning(
                "the last revocations before the restore are not recorded", metadata: ["reason": "\(error)"])
        }
        do { try await self.formerStates.removeOld(besides: former) } catch {
            self.logger.warning(
                "states from before earlier restores can't be removed", metadata: ["reason": "\(error)"])
        }
        return (former, await self.server.stepAfterRestore())
    }

    private func open(_ archive: BodyStream) async throws(ClusterError) -> (backup: ReadBackup, indexFloor: UInt64) {
        let content: BackupContent
        do {
            content = try await BackupContent(reading: archive.next)
        } catch let error as ClusterError {
            throw error
        } catch {
            throw Task.isCancelled
                ? .shuttingDown : .refused(.failed, "the backup could not be read: \(error)")
        }
        switch content {
        case .serai(let pieces):
            let read = try await self.server.read(backup: Backup.bytes(of: pieces))
            var state: Registry = read.state
            let damaged: [String] = SessionTerms.release(in: &state)
            if !damaged.isEmpty {
                // An id is enough to renew a session.
                let names: [String] = damaged.prefix(10).compactMap { state.session($0).value }.map {
                    "\($0.name.prefix(64))@\($0.node)"
                }
                self.logger.warning(
                    "the checks and lock delays of some sessions in the backup can't be read: destroy these after a restore",
                    metadata: ["count": "\(damaged.count)", "first": "\(names.joined(separator: ","))"])
            }
            return (ReadBackup(state: state, made: read.made), state.indexFloor)
        case .consul(let state):
            let target: Translation.Target = .init(
                present: try await self.server.view(.default, timeout: .seconds(10)).registry,
                sealer: self.server.sealer,
                datacenter: self.server.identity.datacenter, now: SystemClock.wallTime())
            let backup: ReadBackup? = try? await NIOThreadPool.singleton.runIfActive {
                var translation: Translation = .init(state, for: target)
                let rows: Registry = translation.restorable()
                return ReadBackup(state: rows, made: state.made ?? target.now, imported: translation.report)
            }
            guard let backup else { throw .shuttingDown }
            return (backup, state.indexFloor)
        }
    }
}
