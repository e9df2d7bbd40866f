import ClusterAPI
import Cryptography
import Logging
import NIOCore
import SnapshotArchive
import Synchronization
import Units

/// One attempt at a backup: claim it, write it, read it back, delete the old ones, and tell the other servers.
struct BackupAttempt: Sendable {
    private let scheduler: BackupScheduler
    private let schedule: BackupSchedule
    private let id = UInt64.random(in: 1..<(1 << 53))

    /// One backup deletes at most this many others. The next ones delete the rest.
    private static let deletionsMax = 1000

    private struct LostClaim: Error {}

    init(_ scheduler: BackupScheduler, _ schedule: BackupSchedule) {
        self.scheduler = scheduler
        self.schedule = schedule
    }

    /// Throws only if the record can't be written.
    func run() async throws {
        let began = SystemClock.now()
        guard try await self.claim() else { return }
        let renewals = Task {
            while true {
                try await Task.sleep(nanoseconds: BackupTimes.lease(self.schedule).rawValue / 3)
                await self.renew()
            }
        }
        defer { renewals.cancel() }
        do {
            try await self.succeed(try await self.make(), began)
        } catch is LostClaim {
            self.scheduler.logger.notice("another server has taken over the scheduled backup")
        } catch {
            if !Task.isCancelled { try await self.fail(String("\(error)".prefix(1200))) }
        }
    }

    // MARK: - The record

    private func claim() async throws -> Bool {
        let now = SystemClock.wallTime()
        let claimed = try await self.scheduler.change { old in
            guard self.scheduler.wait(self.schedule) == .zero else { return nil }
            var record = old ?? BackupRecord(series: BackupRecord.newSeries(), since: now)
            record.attempt = BackupRecord.Attempt(id: self.id, server: self.scheduler.server, time: now)
            return record
        }
        return claimed != nil
    }

    /// The attempt goes on after a failure. Its next change of the record shows whether it still has the claim.
    private func renew() async {
        do {
            try await self.update { _ in }
        } catch {
            if error is LostClaim || Task.isCancelled { return }
            self.scheduler.logger.notice(
                "the claim of the scheduled backup could not be renewed, so another server may take it over",
                metadata: ["reason": "\(error)"])
        }
    }

    /// Renews the claim, and changes the record with it.
    @discardableResult
    private func update(_ body: (inout BackupRecord) -> Void) async throws -> BackupRecord {
        let written = try await self.scheduler.change { old in
            guard var record = old, record.attempt?.id == self.id, record.attempt?.hasFailed == false else {
                return nil
            }
            record.attempt?.time = SystemClock.wallTime()
            body(&record)
            return record
        }
        guard let written else { throw LostClaim() }
        return written
    }

    /// A good backup, and the names that its folder had before it.
    private typealias Made = (success: BackupRecord.Success, found: Set<String>?)

    private func succeed(_ made: Made, _ began: Instant) async throws {
        var success: BackupRecord.Success = made.success
        self.scheduler.noteOwn(success.name)
        (success.finished, success.took) = (SystemClock.wallTime(), SystemClock.now().since(began).rawValue)
        try await self.update { $0.note(success, found: made.found, isMember: self.scheduler.isMember) }
        self.scheduler.logger.info(
            "a backup was saved and verified",
            metadata: [
                "store": "\(success.place)", "name": "\(success.name)", "index": "\(success.index)",
                "took": "\(Nanoseconds(success.took))",
            ])
    }

    private func fail(_ reason: String) async throws {
        let place = self.schedule.place.description
        self.scheduler.logger.warning(
            "the scheduled backup has failed, and will be tried again",
            metadata: ["store": "\(place)", "reason": "\(reason)"])
        do {
            try await self.update { record in
                record.attempt?.hasFailed = true
                record.failures += 1
                record.lastFailure = BackupRecord.Failure(
                    server: self.scheduler.server, place: place, time: SystemClock.wallTime(), reason: reason)
            }
        } catch is LostClaim {}
    }

    // MARK: - The store

    private func make() async throws -> Made {
        let cluster = String(self.scheduler.clusterID.prefix(8))
        let store = try await self.schedule.place.open(sparing: self.scheduler.dataDirectory)
        let stored = try await store.backups(of: cluster)
        try await store.removeUnfinished(beginning: BackupName.beginning(cluster: cluster))
        var number = 0
        var lost: BackupName?
        let record = try await self.update { record in
            lost = record.keepLostPast(among: stored.map(\.name))
            number = record.nextNumber(among: stored.map(\.name))
            record.unverified = number
        }
        if let lost {
            self.scheduler.logger.warning(
                "a backup is newer than the cluster knows, and may have writes that a recovery has lost: it is kept",
                metadata: ["store": "\(self.schedule.place)", "name": "\(lost)"])
        }
        let name = BackupName(
            cluster: cluster, number: number, time: Int(SystemClock.wallTime() / 1_000_000_000),
            series: record.series[0])
        let backup = try await self.scheduler.source.makeBackup()
        let bytes = try await Self.add(backup, as: name, to: store)
        var success = BackupRecord.Success(
            name: "\(name)", server: self.scheduler.server, place: "\(self.schedule.place)", index: backup.index,
            finished: 0, took: 0, logTime: backup.logTime)
        // A server that was cut off meanwhile must delete nothing.
        let outdated = try await self.update { _ in }
            .outdated(among: stored.map(\.name), by: name, retain: self.schedule.retain)
        var deleted: Set<BackupName> = [name]
        // One file that is protected must not keep all others. A dead store must not get a thousand calls.
        var reasons: [String] = []
        for old in outdated.prefix(Self.deletionsMax) where reasons.count < 5 {
            do {
                try await store.remove("\(old)")
                deleted.insert(old)
            } catch {
                reasons.append(String("\(error)".prefix(1200)))
            }
        }
        if let reason = reasons.first {
            success.notDeleted = reason
            self.scheduler.logger.warning(
                "old backups could not be deleted", metadata: ["store": "\(success.place)", "reason": "\(reason)"])
        }
        success.kept = (stored.filter { !deleted.contains($0.name) } + [(name, bytes)]).suffix(BackupStatus.listedMax)
            .map { StoredBackup(name: "\($0.name)", bytes: $0.bytes) }
        return (success, store is FolderStore ? Set(stored.map { "\($0.name)" }) : nil)
    }

    /// - Returns: the size of the file.
    private static func add(_ backup: TakenBackup, as name: BackupName, to store: any BackupStore) async throws -> Int {
        let written = Tally(backup.archive)
        try await store.add("\(name)", written.next) { open in
            do {
                let read = Tally(try await open(written.sum.bytes))
                try await backup.verify(read.next)
                while read.sum.bytes <= written.sum.bytes, try await read.next() != nil {}
                if read.sum != written.sum { throw BackupError("the store returns other bytes than it was given") }
            } catch {
                throw BackupError("it was written, but reading it back shows a fault: \(error)")
            }
        }
        return written.sum.bytes
    }
}

/// Counts and hashes the pieces that pass.
private final class Tally: Sendable {
    private let source: ByteSource
    private let seen = Mutex((bytes: 0, hash: SHA256()))

    init(_ source: @escaping ByteSource) { self.source = source }

    var sum: (bytes: Int, hash: SHA256.Digest) { self.seen.withLock { ($0.bytes, $0.hash.finalize()) } }

    @Sendable func next() async throws -> ByteBuffer? {
        try Task.checkCancellation()
        guard let piece = try await self.source() else { return nil }
        self.seen.withLock { seen in
            seen.bytes += piece.readableBytes
            piece.withUnsafeReadableBytes { seen.hash.update($0) }
        }
        return piece
    }
}
