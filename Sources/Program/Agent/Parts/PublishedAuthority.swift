import AgentLink
import Certificates
import Glibc
import Logging
import NIOPosix
import Server

/// Copies the certificate of the cluster's CA to the folder that systemd creates for the service (`RuntimeDirectory=`). The
/// data directory also contains it, but only the agent's user may look there. Commands of all users find it in this folder,
/// so they trust the cluster's nodes.
enum PublishedAuthority {
    /// Writes the file when the node has its certificate, and again when it trusts other CAs. Runs until cancelled.
    static func write(_ role: NodeRole, _ logger: Logger) async {
        // There may be several folders, separated by colons.
        guard let variable = getenv("RUNTIME_DIRECTORY"),
            let folder = String(cString: variable).split(separator: ":").first, folder.hasPrefix("/")
        else { return }
        let path = "\(folder)/\(NodeCredentials.authorityFileName)"
        let changes: AsyncStream<Void> =
            switch role {
            case .server(let server): server.credentialChanges
            case .agent(let link): link.credentialChanges
            }
        await self.write(role.credentials, to: path, logger)
        for await _ in changes { await self.write(role.credentials, to: path, logger) }
    }

    private static func write(_ credentials: NodeCredentials?, to path: String, _ logger: Logger) async {
        guard let text = credentials?.authorityPEM else { return }
        do {
            try await NIOThreadPool.singleton.runIfActive {
                try SecretFile.write(Array(text.utf8), to: path, mode: 0o644)
            }
        } catch {
            logger.warning(
                "the CA's certificate could not be written: commands need -ca-file for https",
                metadata: ["file": "\(path)", "reason": "\(error)"])
        }
    }
}
