import Certificates
import Cluster
import Foundation
import Logging
import NIOPosix

/// Keeps `StoredCallers` in the data directory of a client agent. Only the agent's user can read the file.
struct ProxyRightsFile: Sendable {
    let callers: StoredCallers
    private let path: String
    private let logger: Logger

    private static let bytesMax = 64 * 1024 * 1024

    /// Reads the file. This call blocks.
    init(_ configuration: AgentConfiguration, _ logger: Logger) {
        self.callers = StoredCallers(lifetime: configuration.access.longestExtension)
        self.path = "\(configuration.dataDirectory)/proxy-rights.json"
        self.logger = logger
        guard FileManager.default.fileExists(atPath: self.path) else { return }
        do {
            try self.callers.restore(try SecretFile.read(self.path, secret: true, bytesMax: Self.bytesMax))
        } catch {
            logger.warning(
                "can't read the stored rights of proxies; they get no configuration until a server answers",
                metadata: ["file": "\(self.path)", "reason": "\(error)"])
        }
    }

    /// Writes the file after each change, until `callers.finish` is called.
    func write() async {
        for await _ in self.callers.changes {
            do {
                try await NIOThreadPool.singleton.runIfActive {
                    do { try SecretFile.write(try self.callers.bytes(), to: self.path) } catch {
                        // The old file may contain a token that has ended.
                        unlink(self.path)
                        throw error
                    }
                }
            } catch {
                self.logger.warning(
                    "can't store the rights of proxies", metadata: ["file": "\(self.path)", "reason": "\(error)"])
            }
        }
    }
}
