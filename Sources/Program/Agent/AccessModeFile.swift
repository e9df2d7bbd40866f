import AgentConfig
import AgentLink
import Authentication
import Certificates
import ClusterAPI
import FoundationEssentials
import Logging
import NIOPosix

/// Keeps the access mode of the servers in the data directory of a client agent, for a start while no server answers.
struct AccessModeFile: Sendable {
    private let path: String
    private let own: AccessMode
    /// With `auto_config`, an agent is meant to get its mode from the servers.
    private let onlyFollows: Bool
    private let logger: Logger

    private init(_ configuration: AgentConfiguration, _ logger: Logger) {
        self.path = "\(configuration.dataDirectory)/\(AccessMode.fileName)"
        self.own = AccessMode(configuration.access)
        self.onlyFollows = configuration.introduction != nil && !configuration.access.isEnabled
        self.logger = logger
    }

    /// Reads the file. This call blocks.
    static func follow(_ link: AgentLink, _ configuration: AgentConfiguration, _ logger: Logger) -> ServersAccessMode {
        let file = AccessModeFile(configuration, logger)
        let stored = file.read()
        if let stored { file.compare(stored) }
        return ServersAccessMode(own: file.own, stored: stored, hasServer: { !link.serverInUse.isEmpty }) {
            file.compare($0)
            await file.write($0)
        }
    }

    private func read() -> AccessMode? {
        // The link creates the file before it joins. Without it, an older version has joined: the agent goes on with its own
        // setting until a server answers. `acl.enabled` counts without a stored mode.
        guard FileManager.default.fileExists(atPath: self.path) else { return self.own == .off ? .off : nil }
        let bytes = (try? SecretFile.read(self.path, secret: false, bytesMax: 64)) ?? []
        let text = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }
        if text == AccessMode.unknown { return nil }
        if let mode = AccessMode(rawValue: text) { return mode }
        self.logger.warning(
            "can't read whether the servers have access control; this agent assumes so until a server responds",
            metadata: ["file": "\(self.path)"])
        return .deny
    }

    private func write(_ mode: AccessMode) async {
        do {
            try await NIOThreadPool.singleton.runIfActive {
                try SecretFile.write(Array("\(mode.rawValue)\n".utf8), to: self.path)
            }
        } catch {
            self.logger.warning(
                "can't store whether the servers have access control",
                metadata: ["file": "\(self.path)", "reason": "\(error)"])
        }
    }

    private func compare(_ mode: AccessMode) {
        if mode == self.own || self.onlyFollows { return }
        self.logger.warning(
            "acl.enabled or acl.default_policy of this agent differs from the servers: their access control counts here, too",
            metadata: ["servers": "\(mode.rawValue)", "configuration": "\(self.own.rawValue)"])
    }
}
