import NodeParts
import Storage
import Synchronization

/// Doctor reports a list of lost writes until an operator has moved it away. A deleted log loses no writes, because
/// the server saves them before it exits.
struct LostWritesWatcher: RepeatedJob {
    let server: Server
    var hasLooked: Bool = false

    init(server: Server) {
        self.server = server
        server.storageLoop.beforeExit.withLock { $0 = { [weak server] in server?.rescueStateIfLogIsDeleted() } }
    }

    mutating func work() async throws {
        guard !self.hasLooked || self.server.life.withLock({ $0.hasLostWrites }) else { return }
        let path: String = self.server.lostWritesPath
        let size: UInt64? = try await self.server.files.run { try PosixFileSystem().size(path) }
        self.server.life.withLock { $0.hasLostWrites = size != nil }
        self.hasLooked = true
    }
}
