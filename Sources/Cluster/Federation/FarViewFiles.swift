import Certificates
import ClusterAPI
import Files
import Glibc
import Logging
import NodeParts
import Units
import Views

/// Keeps the views of each linked datacenter in a file, so that a server which restarts during a cut still has their instances.
public actor FarViewFiles {
    private let directory: String
    private let sealer: Sealer
    private let logger: Logger
    private var thread: BlockingThread?
    /// Nil until the directory was first tidied.
    private var kept: Set<String>?
    private var hasFailed: Bool = false

    public init(in dataDirectory: String, sealer: Sealer, logger: Logger) {
        (self.directory, self.sealer, self.logger) = (dataDirectory + "/datacenters", sealer, logger)
    }

    deinit { self.thread?.close() }

    /// A link gets another id with each token, so no file outlasts its link.
    private static func name(of link: Link) -> String { String(LinkToken.id(of: link.id + link.cluster).prefix(32)) }

    private func file(of link: Link) -> ViewsFile {
        ViewsFile(path: "\(self.directory)/\(Self.name(of: link))", sealer: self.sealer)
    }

    private func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        let thread: BlockingThread = self.thread ?? BlockingThread(name: "datacenters")
        self.thread = thread
        return try await thread.run(body)
    }

    func load(_ link: Link) async -> SavedViews? {
        try? await self.run { [file = self.file(of: link), logger = self.logger] in file.read(logger) }
    }

    func save(_ views: SavedViews, of link: Link) async {
        let (file, directory, now): (ViewsFile, String, UInt64) = (
            self.file(of: link), self.directory, SystemClock.wallTime()
        )
        await self.report {
            mkdir(directory, 0o700)
            let encoded = try views.encoded(at: now)
            return file.write(encoded.bytes) ?? (encoded.omitted.isEmpty ? nil : "those of \(link.name) are too large")
        }
    }

    func removeAll(besides links: [Link]) async {
        let (names, directory): (Set<String>, String) = (Set(links.map(Self.name)), self.directory)
        guard exchange(&self.kept, with: names) != names else { return }
        await self.report {
            guard Folder.exists(directory) else { return nil }
            for name in try Folder.names(in: directory) where !names.contains(name) {
                if unlink("\(directory)/\(name)") != 0 { throw FileFailure("unlink", "\(directory)/\(name)") }
            }
            return nil
        }
    }

    /// - Parameter work: returns its failure.
    private func report(_ work: @escaping @Sendable () throws -> String?) async {
        let failure: String?
        do { failure = try await self.run(work) } catch { failure = "\(error)" }
        guard !exchange(&self.hasFailed, with: failure != nil), let failure else { return }
        self.logger.warning(
            "can't save all instances of other datacenters for a restart during a cut",
            metadata: ["reason": "\(failure)"])
    }
}
