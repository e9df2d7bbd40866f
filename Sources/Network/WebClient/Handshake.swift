import NIOCore
import NIOSSL
import Sockets
import Units

/// What the client demands of one TLS server.
struct Handshake: Sendable {
    var context: NIOSSLContext
    /// Nil for an IP address. The certificate must then contain `address`, or else the address of the connection.
    var name: String?
    /// The server's address behind a proxy, where the address of the connection is not the server's.
    var address: String?
    var trust: WebClient.Trust?

    /// - Parameter refused: learns why `trust` or the name has failed. The handshake's own error does not say it.
    func handler(refused: @escaping (any Error) -> Void) throws -> NIOSSLClientHandler {
        if let trust = self.trust {
            return try NIOSSLClientHandler(context: self.context, serverHostname: self.name) { chain, verdict in
                do {
                    try trust(try chain.map { try $0.toDERBytes() })
                    for own in chain.prefix(1) { try self.check(own) }
                    verdict.succeed(.certificateVerified)
                } catch {
                    refused(error)
                    verdict.succeed(.failed)
                }
            }
        }
        if self.address == nil { return try .asking(for: self.name, self.context) }
        return try ._makeSSLClientHandler(context: self.context, serverHostname: nil) { own, channel in
            channel.eventLoop.makeCompletedFuture { try self.check(own) }
        }
    }

    private func check(_ certificate: NIOSSLCertificate) throws(ServerNameMissing) {
        if let name = self.name { try ServerName(name).check(certificate) }
        guard let address = self.address else { return }
        let bytes = IPAddress(address)?.bytes
        let isNamed = certificate._subjectAlternativeNames().contains {
            $0.nameType == .ipAddress && Array($0.contents) == bytes
        }
        if !isNamed { throw ServerNameMissing(name: address) }
    }
}

extension WebError {
    /// Wraps an error of an established connection.
    init(connection error: any Error) {
        switch error {
        case is NIOSSLError, is BoringSSLError, is NIOSSLExtraError, is ServerNameMissing: self = .insecure(error)
        default: self = .broken(error)
        }
    }
}
