import ClusterAPI
import Diagnosis
import Files
import NIOPosix
import Protocol
import Raft
import SwiftProtobuf
import Synchronization
import Units

/// A node without disk space for data that it must store. Such a server neither leads nor accepts writes. It continues
/// automatically when there is space again.
public struct FullDisk: Error, Equatable, CustomStringConvertible {
    public var node: String
    public var folder: String

    public init(node: String, folder: String) {
        self.node = node
        self.folder = folder
    }

    public var description: String { Self.sentence([self]) }

    static func sentence(_ disks: [FullDisk]) -> String {
        let places = disks.map { "no space left on the disk of \($0.folder) on node \($0.node)" }
        return places.joined(separator: "; ") + ": free space there, then writes work again"
    }
}

extension ClusterError {
    /// Adds the full disks to an error that they may have caused.
    func explained(by disks: [FullDisk]) -> ClusterError {
        if disks.isEmpty { return self }
        switch self {
        case .noLeader, .diskFull: return .diskFull(FullDisk.sentence(disks))
        case .outcomeUnknown(let text): return .outcomeUnknown("\(text); \(FullDisk.sentence(disks))")
        case .noServers, .notAccepted, .unavailable, .overloaded, .refused, .notAServer, .shuttingDown: return self
        }
    }
}

extension Server {
    /// The folder whose disk is full, or nil.
    var fullFolder: String? {
        let isFull: Bool = self.storageLoop.isWithoutRoom.load(ordering: .relaxed) || self.snapshotLoop.isWithoutRoom
        return isFull ? self.settings.dataDirectory : nil
    }

    /// Returns this server if its disk is full, and the members that report the same within half a second. The members
    /// are asked at most once a second, because without a leader all requests fail at the same time.
    public func fullDisks() async -> [FullDisk] {
        let now = self.surroundings.now()
        let look = self.lookForFullDisks.withLock { last in
            if let last, now.since(last.began) < .seconds(1) { return last.task }
            let task = Task { await self.askForFullDisks() }
            last = (now, task)
            return task
        }
        return await look.value
    }

    private func askForFullDisks() async -> [FullDisk] {
        let own: [FullDisk] = self.fullFolder.map { [FullDisk(node: self.identity.nodeName, folder: $0)] } ?? []
        let others: [FullDisk] = await self.statusOfOthers(PeerStatus(), timeout: .milliseconds(500))
            .filter { !$0.status.fullDisk.isEmpty }.map { FullDisk(node: $0.member.name, folder: $0.status.fullDisk) }
        return (own + others).sorted { $0.node < $1.node }
    }

    /// Nil if the file system does not tell, or the process is ending.
    func freeBytes() async -> UInt64? {
        let directory: String = ServerFiles.logDirectory(self.settings.dataDirectory)
        return try? await NIOThreadPool.singleton.runIfActive { DiskSpace(of: directory)?.free }
    }

    /// A restore that fills the disks would stay in the logs, and block all writes. Silent servers don't count.
    func demandRoom(toRestore bytes: Int) async throws(ClusterError) {
        // The state is in the log, and then also in a snapshot.
        let needed = UInt64(2 * bytes)
        var disks: [(name: String, free: UInt64)] = await self.statusOfOthers(
            .with { $0.wantsFreeBytes = true }, timeout: .seconds(2)
        )
        .filter(\.status.hasFreeBytes).map { ($0.member.name, $0.status.freeBytes) }
        // This server also saves the present state.
        let saved: UInt64 = await self.storedBytes(onlyLog: true)
        if let free = await self.freeBytes() { disks.append((self.identity.nodeName, free - min(free, saved))) }
        let small: [String] = disks.filter { $0.free < needed }.map { "\($0.name) has \(Words.size($0.free))" }.sorted()
        if small.isEmpty { return }
        throw .refused(
            .failed,
            "nothing was restored: each server needs \(Words.size(needed)) of free disk space, but \(Words.list(small)). "
                + "Free space there, and try again")
    }
}
