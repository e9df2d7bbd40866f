import AgentConfig
import Authentication
import Certificates
import ClusterAPI
import FoundationEssentials
import Logging
import NIOPosix
import Units

/// Keeps `StoredCallers` in the data directory of a client agent. Only the agent's user can read the file.
struct StoredRightsFile: Sendable {
    private let path: String
    private let lifetime: Nanoseconds
    private let logger: Logger

    private static let bytesMax = 64 * 1024 * 1024

    init(_ configuration: AgentConfiguration, _ logger: Logger) {
        // Released versions read the same file.
        self.path = "\(configuration.dataDirectory)/proxy-rights.json"
        self.lifetime = configuration.access.longestExtension
        self.logger = logger
    }

    /// This call blocks.
    func read() -> StoredCallers {
        guard FileManager.default.fileExists(atPath: self.path) else { return StoredCallers(lifetime: self.lifetime) }
        do {
            let bytes: [UInt8] = try SecretFile.read(self.path, secret: true, bytesMax: Self.bytesMax)
            return try StoredCallers(lifetime: self.lifetime, bytes: bytes)
        } catch {
            self.logger.warning(
                "can't read the stored permissions of tokens; they don't work here until a server responds",
                metadata: ["file": "\(self.path)", "reason": "\(error)"])
            return StoredCallers(lifetime: self.lifetime)
        }
    }

    /// Writes the file after each change, until `callers.finishStoring` is called.
    func write(_ callers: AgentCallers) async {
        var complaint: String?
        for await _ in callers.storeChanges {
            guard let stored = callers.stored else { continue }
            let before: String? = complaint
            do {
                complaint = try await NIOThreadPool.singleton.runIfActive {
                    SecretFile.replaceOrRemove(self.path, by: try stored.bytes())
                }
            } catch {
                complaint = "\(error)"
            }
            if let complaint, complaint != before {
                self.logger.warning(
                    "can't store the permissions of tokens",
                    metadata: ["file": "\(self.path)", "reason": "\(complaint)"])
            }
            // Many new tokens lead to one write.
            try? await Task.sleep(nanoseconds: 100_000_000)
        }
    }
}
