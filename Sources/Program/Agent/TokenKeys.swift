import IdentityProviders
import MeshPolicy
import NIOPosix
import Storage
import TextFiles

/// Loads the keys with which proxies check tokens.
struct TokenKeys: Sendable {
    private let published = PublishedKeys()

    /// The largest file that is read, in bytes.
    private static let mostBytes = 1024 * 1024

    /// - Returns: a JSON Web Key Set.
    func load(_ keys: TokenProvider.Keys) async throws -> String {
        switch keys {
        case .written(let text): return text
        case .file(let path):
            guard let set = TokenProvider.keySet(try await Self.read(path)) else {
                throw AgentFailure("\(path) is no JSON Web Key Set")
            }
            return set
        case .published(let publisher):
            var authorities = publisher.authorities
            if !publisher.authoritiesFile.isEmpty {
                authorities = String(decoding: try await Self.read(publisher.authoritiesFile), as: UTF8.self)
            }
            let answer = try await self.published.load(publisher.url, authorities: authorities)
            guard let set = TokenProvider.publicKeys(in: answer) else {
                throw AgentFailure("its response is no JSON Web Key Set with a public key")
            }
            return set
        }
    }

    private static func read(_ path: String) async throws -> [UInt8] {
        try await NIOThreadPool.singleton.runIfActive {
            let content: [UInt8]
            do {
                content = try PosixFileSystem().read(path, at: 0, count: Self.mostBytes + 1)
            } catch StorageError.fatal(let failure) {
                // The text is, for example, "open PATH: Permission denied".
                throw AgentFailure("the agent can't \(failure)")
            }
            guard content.count <= Self.mostBytes else { throw AgentFailure("\(path) has more than a megabyte") }
            do throws(PlainTextError) {
                return try PlainText.bytes(content)
            } catch {
                throw AgentFailure("\(path): \(error)")
            }
        }
    }
}
