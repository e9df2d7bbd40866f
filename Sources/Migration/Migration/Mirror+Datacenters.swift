import Certificates
import ClusterAPI
import ConsulImport
import Logging
import MeshCA
import NIOPosix
import Protocol
import Registry
import Replication
import Units

// The finish of one datacenter of a federation.
extension Mirror {
    /// Empty without a federation.
    func obstaclesElsewhere(_ now: Translation, _ request: FinishRequest) async throws -> [String] {
        guard var federation = try await self.newest().record.federation else { return [] }
        guard let links = self.links() else { throw Outdated() }
        // A datacenter may have joined Consul since the start.
        let listed: [String] = try await self.client.datacenters()
        federation.others = Set(federation.others + listed).subtracting([federation.own]).sorted()
        let replies: [String: ConsulFederation.Reply] = await links.migrations(isForFinish: true)
        var found: [String] = federation.obstaclesToFinish(replies)
        guard found.isEmpty, federation.isSecondary else { return found }
        let primary: String = federation.primary
        if !now.replacesAuthority, let root = now.rows.meshRoots?.activeID, root != replies[primary]?.standing?.root {
            found.append("The mesh has another root than in \(primary). Try again when Consul has the same in both")
        }
        let preview: CopyPreview
        do throws(ClusterError) { preview = try await links.preview() } catch {
            return found + ["The records of \(primary) can't be read: \(error)"]
        }
        if preview.primary != primary {
            found.append("Serai's primary is \(preview.primary). Run serai datacenter leave, and join \(primary)")
        } else if preview.removed.count > 0, !request.leavesOut {
            found.append(
                "This would be lost, because \(primary) lacks it: \(listing(preview.removed.first)). "
                    + "Check Consul's replication and try again, or accept it with -leave-out")
        }
        if !request.leavesOut, let doubt = federation.doubtAboutRevocations(replies[primary]) { found.append(doubt) }
        return found
    }

    /// Has the primary make a new copy. Nil if it did, or if this datacenter is no secondary.
    func obstacleAtPrimary(of federation: ConsulFederation?) async -> String? {
        guard let federation, federation.isSecondary else { return nil }
        let replies: [String: ConsulFederation.Reply]? = await self.links()?.migrations(
            isForFinish: true, only: federation.primary)
        return federation.obstacleToFollow(replies?[federation.primary])
    }

    /// The entry that ends a secondary's mirror begins its copy of the primary. So shared records always have one writer.
    func becomeSecondary(of primary: String, from record: MigrationRecord, to finished: MigrationRecord) async throws {
        let position: [LogCommand] = try CopyPosition(primary: primary, .replacing).commands()
        var copy: LogCopy = .init()
        copy.commands = [DocumentStore.putting(finished.document)] + position
        try await self.propose(copy, record)
    }

    /// Ends the lineage before a restore at Consul reaches the mirror. So finished secondaries hold their copies.
    func holdSecondariesAfterRollback(
        from present: Registry, to wanted: Registry, _ stamp: CopyStamp, _ record: MigrationRecord
    ) async throws {
        guard present.lineage.value != nil else { return }
        let isSuspected: Bool = try await NIOThreadPool.singleton.runIfActive {
            ConsulRollback.isSuspected(in: wanted, at: stamp.consulIndex, copy: present, now: SystemClock.wallTime())
        }
        guard isSuspected else { return }
        var copy: LogCopy = .init()
        copy.commands = [DocumentStore.deleting(Registry.copyKind, Lineage.name)]
        try await self.propose(copy, record)
        self.logger.warning(
            "Consul's records may have gone back: finished secondaries hold their copies until serai datacenter accept")
    }
}
