import Certificates
import ClusterAPI
import Dialing
import Files
import Glibc
import Logging
import NodeParts
import Units

/// Keeps each peer's rows in a file with `PeeringRecord.rowsID` as its name. A file has the wall time of their confirmation in its first
/// line, and then a difference, whose digest shows damage.
actor ImportFiles {
    private let directory: String
    private let logger: Logger
    private var thread: BlockingThread?
    private var saved: [String: (digest: String, at: Instant)] = [:]
    /// Nil until the directory was first tidied.
    private var kept: Set<String>?
    private var hasFailed: Bool = false

    init(in dataDirectory: String, logger: Logger) {
        (self.directory, self.logger) = (dataDirectory + "/peers", logger)
    }

    deinit { self.thread?.close() }

    private func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        let thread: BlockingThread = self.thread ?? BlockingThread(name: "peers")
        self.thread = thread
        return try await thread.run(body)
    }

    func load(_ id: String, into imports: Imports) async {
        let path: String = "\(self.directory)/\(id)"
        do {
            try await self.run {
                guard access(path, F_OK) == 0 else { return }
                let bytes: [UInt8] = try SecretFile.read(path, secret: false, bytesMax: ExportSet.bytesMax + 1024)
                let head: ArraySlice<UInt8> = bytes.prefix { $0 != UInt8(ascii: "\n") }
                let (time, now): (UInt64, UInt64) = (
                    UInt64(String(decoding: head, as: UTF8.self)) ?? 0, SystemClock.wallTime()
                )
                let age: Nanoseconds = max(Nanoseconds(now - min(time, now)), RowSource.silence)
                try imports.take(Array(bytes.dropFirst(head.count + 1)), age: age) { imports.rows == nil }
            }
        } catch {
            self.logger.warning(
                "can't read the saved services of a peer: they come again from the peer or from another server",
                metadata: ["file": "\(path)", "reason": "\(error)"])
        }
    }

    private func removeFiles(besides ids: Set<String>) async {
        let directory: String = self.directory
        do {
            try await self.run { () throws -> Void in
                guard Folder.exists(directory) else { return }
                var failure: FileFailure?
                for name in try Folder.names(in: directory) where !ids.contains(name) {
                    let path: String = "\(directory)/\(name)"
                    if unlink(path) != 0 { failure = FileFailure("unlink", path) }
                }
                if let failure { throw failure }
            }
        } catch {
            self.logger.warning("can't remove the saved services of a former peer", metadata: ["reason": "\(error)"])
        }
    }

    /// Writes what has changed, and removes the files of other peerings.
    func save(_ all: [String: Imports], isLast: Bool = false) async {
        let (directory, ids): (String, Set<String>) = (self.directory, Set(all.keys))
        if exchange(&self.kept, with: ids) != ids {
            self.saved = self.saved.filter { ids.contains($0.key) }
            await self.removeFiles(besides: ids)
        }
        for (id, imports) in all {
            guard let rows = imports.rows else { continue }
            if let last = self.saved[id], !isLast,
                SystemClock.now().since(last.at) < .seconds(last.digest == rows.set.digest ? 600 : 3)
            {
                continue
            }
            let failure: String? = try? await self.run {
                mkdir(directory, 0o700)
                let now: UInt64 = SystemClock.wallTime()
                let head: [UInt8] = Array("\(now - min(now, rows.age.rawValue))\n".utf8)
                return SecretFile.replaceOrRemove("\(directory)/\(id)", by: head + rows.set.difference(from: ""))
            }
            self.saved[id] = (failure == nil ? rows.set.digest : "", SystemClock.now())
            if !exchange(&self.hasFailed, with: failure != nil), let failure {
                self.logger.warning("can't save the services of a peer", metadata: ["reason": "\(failure)"])
            }
        }
    }
}
