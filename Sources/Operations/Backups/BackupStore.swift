import AWS
import SnapshotArchive

/// A place with backups. Each call has a time limit.
public protocol BackupStore: Sendable {
    /// The files whose names begin so.
    func files(beginning: String) async throws -> [(name: String, bytes: Int)]
    /// Writes a file, and lets `verify` read it back from the store. If either fails, the file is removed.
    /// - Parameter verify: gets a function that opens the file, which has at most so many bytes.
    func add(
        _ name: String, _ pieces: @escaping ByteSource,
        verify: (_ open: (_ bytes: Int) async throws -> ByteSource) async throws -> Void) async throws
    func remove(_ name: String) async throws
    /// Removes what interrupted calls of `add` have left.
    func removeUnfinished(beginning: String) async throws
}

public struct StoredBackup: Sendable, Equatable, Codable {
    public var name: String
    public var bytes: Int

    public init(name: String, bytes: Int) {
        self.name = name
        self.bytes = bytes
    }

    private enum CodingKeys: String, CodingKey {
        case name = "Name"
        case bytes = "Size"
    }
}

extension BackupStore {
    /// The scheduled backups of one cluster, or of all. The oldest of each cluster comes first.
    public func backups(of cluster: String?) async throws -> [(name: BackupName, bytes: Int)] {
        try await self.files(beginning: BackupName.beginning(cluster: cluster))
            .compactMap { file in BackupName(file.name).map { (name: $0, bytes: file.bytes) } }
            .sorted { $0.name < $1.name }
    }

    /// Removes the file of a failed `add`. The result also tells of a file that is left.
    func removing(_ name: String, after failure: any Error) async -> any Error {
        do {
            try await self.remove(name)
            return failure
        } catch {
            return BackupError("\(failure). The file \(name) is unusable, and could not be removed: \(error)")
        }
    }
}

struct S3Store: BackupStore {
    let folder: S3Folder

    func files(beginning: String) async throws -> [(name: String, bytes: Int)] {
        try await self.folder.list(beginning: beginning)
    }

    func add(
        _ name: String, _ pieces: @escaping ByteSource,
        verify: (_ open: (_ bytes: Int) async throws -> ByteSource) async throws -> Void
    ) async throws {
        try await self.folder.write(name, pieces)
        do {
            try await verify { try await self.folder.read(name, upTo: $0) }
        } catch {
            throw await self.removing(name, after: error)
        }
    }

    func remove(_ name: String) async throws { try await self.folder.remove(name) }

    /// Unfinished uploads are no objects. A rule of the bucket removes those of a server that was killed.
    func removeUnfinished(beginning: String) {}
}
