import ClusterAPI
import Protocol
import Raft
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
        case .noServers, .notAccepted, .overloaded, .refused, .notAServer, .shuttingDown: return self
        }
    }
}

extension Server {
    /// The folder whose disk is full, or nil.
    var fullFolder: String? {
        self.storageLoop.isWithoutRoom.load(ordering: .relaxed) ? self.settings.dataDirectory : nil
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
        let members = self.loop.published.withLock { $0.configuration.allMembers }
        var full = self.fullFolder.map { [FullDisk(node: self.identity.nodeName, folder: $0)] } ?? []
        await withTaskGroup(of: FullDisk?.self) { group in
            for member in members where member.id != self.nodeID {
                group.addTask {
                    var request = PeerRequest()
                    request.status = PeerStatus()
                    let answer = await self.call(request, of: member, timeout: .milliseconds(500))
                    guard let folder = answer?.status.fullDisk, !folder.isEmpty else { return nil }
                    return FullDisk(node: member.name, folder: folder)
                }
            }
            for await case let disk? in group { full.append(disk) }
        }
        return full.sorted { $0.node < $1.node }
    }
}
