import APIClient
import Files
import NIOPosix
import NIOSSL
import Sockets
import Synchronization

/// A file of a Secret, ConfigMap or projected token. The kubelet replaces it while the pod runs, so each use reads it anew.
public enum MountedFile {
    public struct Missing: Error, CustomStringConvertible {
        public let description: String
    }

    /// The text without white space at its ends.
    public static func read(_ path: String) async throws -> String {
        let text: String? = try await NIOThreadPool.singleton.runIfActive { OpenFile.text(of: path)?.trimmed }
        guard let text, !text.isEmpty else { throw Missing(description: "\(path) is missing, empty or not readable") }
        return text
    }
}

/// A client that trusts certain CAs. It is made anew when they change.
public final class Trusting<Client: Sendable>: Sendable {
    private let source: String
    private let read: @Sendable () async throws -> String
    private let make: @Sendable (TLSConfiguration) throws -> Client
    private let last: Mutex<(pem: String, client: Client)?> = Mutex(nil)

    /// - Parameter source: where `read` gets the PEM, for errors.
    public init(
        _ source: String, read: @escaping @Sendable () async throws -> String,
        _ make: @escaping @Sendable (TLSConfiguration) throws -> Client
    ) {
        self.source = source
        self.read = read
        self.make = make
    }

    public convenience init(caFile: String, _ make: @escaping @Sendable (TLSConfiguration) throws -> Client) {
        self.init(caFile, read: { try await MountedFile.read(caFile) }, make)
    }

    public func client() async throws -> Client {
        let pem: String = try await self.read()
        if let last = self.last.withLock({ $0 }), last.pem == pem { return last.client }
        guard let roots = try? NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)) else {
            throw MountedFile.Missing(description: "\(self.source) has no certificate in PEM")
        }
        var tls: TLSConfiguration = .makeClientConfiguration()
        tls.acceptKeysOfGo()
        tls.trustRoots = .certificates(roots)
        let client: Client = try self.make(tls)
        self.last.withLock { $0 = (pem, client) }
        return client
    }
}
