import Certificates
import ClusterAPI
import Diagnosis
import Files
import Logging
import NodeParts
import RaftRecovery
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Transport
import Units

// A restart would lose what only the memory has. So a repair first puts it on the disk.
extension Server {
    /// Writes the cluster's key and the generations again if their files are missing or damaged.
    /// - Returns: why that has failed.
    func secureFiles() async -> String? {
        do {
            try await self.files.run {
                try self.secureKey()
                if let own = self.generations.own { try self.secure(own, in: .log) }
                if let newest = self.generations.newest { try self.secure(newest, in: .newest) }
            }
            return nil
        } catch {
            return "the server could not start again with its files (\(error))"
        }
    }

    /// The memory may hold the last copy of the key.
    func watchKey() async {
        do { try await self.files.run { try self.secureKey() } } catch {
            if Task.isCancelled { return }
            self.logger.warning(
                "this server could not start again with its cluster.key", metadata: ["reason": "\(error)"])
        }
    }

    private func secureKey() throws {
        let path: String = "\(self.settings.dataDirectory)/\(ClusterSecret.fileName)"
        do throws(CertificatesError) {
            _ = try ClusterSecret.load(from: path)
        } catch {
            switch error {
            // The content may be sound.
            case .file, .filePermissions: throw error
            default: break
            }
            try SecretFile.setAside(path)
            try self.authority.secret.save(to: path)
            self.logger.warning("\(error): this server has written the file again from its memory")
        }
    }

    private func secure(_ generation: Generation, in file: GenerationFiles.File) throws {
        if (try? self.generationFiles.read(file, of: generation.clusterID)) != nil { return }
        try self.generationFiles.write(generation, to: file)
        self.logger.warning(
            "\(self.settings.dataDirectory)/\(file.rawValue) was missing or damaged: this server has written it again")
    }

    /// Like `secureFiles`, but also writes a snapshot, and makes sure that a recovery has room.
    /// - Returns: why that has failed.
    func secureState() async -> String? {
        let (directory, needed): (String, UInt64) = (
            self.settings.dataDirectory, 3 * (await self.storedBytes(onlyLog: true))
        )
        if let free = try? await self.files.run({ DiskSpace(of: directory)?.free }), free < needed {
            return "the disk of \(directory) has \(Words.size(free)) free, and the recovery needs \(Words.size(needed))"
        }
        if let failure = await self.secureFiles() { return failure }
        if self.loop.published.withLock({ $0.registry.appliedIndex == .zero }) { return nil }
        let asked: Instant = SystemClock.now()
        self.snapshotLoop.inbox.post(.verify, always: true)
        self.loop.report(.rewriteSnapshot)
        while SystemClock.now() < asked + .seconds(300), (try? await Task.sleep(nanoseconds: 20_000_000)) != nil {
            guard let write = self.snapshotLoop.lastWrite.withLock({ $0 }), write.began >= asked else { continue }
            return write.failure.map { "the server can't write a snapshot (\($0))" }
        }
        return "the server has written no snapshot in time"
    }
}
