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

/// A client that trusts the CAs in a mounted file. It is made anew when the file changes.
public final class Trusting<Client: Sendable>: Sendable {
    private let path: String
    private let make: @Sendable (TLSConfiguration) throws -> Client
    private let last: Mutex<(pem: String, client: Client)?> = Mutex(nil)

    public init(caFile: String, _ make: @escaping @Sendable (TLSConfiguration) throws -> Client) {
        self.path = caFile
        self.make = make
    }

    public func client() async throws -> Client {
        let pem: String = try await MountedFile.read(self.path)
        if let last = self.last.withLock({ $0 }), last.pem == pem { return last.client }
        guard let roots = try? NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)) else {
            throw MountedFile.Missing(description: "\(self.path) has no certificate in PEM")
        }
        var tls: TLSConfiguration = .makeClientConfiguration()
        tls.acceptKeysOfGo()
        tls.trustRoots = .certificates(roots)
        let client: Client = try self.make(tls)
        self.last.withLock { $0 = (pem, client) }
        return client
    }
}
