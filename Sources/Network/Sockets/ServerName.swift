import NIOCore
import NIOSSL
import Units

/// The name of a TLS server that the client has requested.
public struct ServerName: Sendable {
    private let labels: [ArraySlice<UInt8>]
    private let text: String

    public init(_ text: String) {
        self.text = text
        self.labels = Self.labels(text)
    }

    /// Whether a DNS name from a certificate matches this name (RFC 9525 §6.3). `*` can replace the whole first label.
    public func isMatched(by certified: String) -> Bool {
        let certified = Self.labels(certified)
        guard certified.count == self.labels.count, certified.dropFirst() == self.labels.dropFirst() else {
            return false
        }
        let isWildcard = certified.count > 1 && certified.first == [UInt8(ascii: "*")]
        return isWildcard ? self.labels.first?.isEmpty == false : certified.first == self.labels.first
    }

    /// SwiftNIO SSL refuses to verify a name with `_`, which Docker Compose and DNS allow. The context for such a name must
    /// have `noHostnameVerification`, and `NIOSSLClientHandler.asking` checks it.
    public static func needsOwnCheck(_ name: String) -> Bool { name.utf8.contains(UInt8(ascii: "_")) }

    /// Returns the labels in lower case. A dot at the end is ignored.
    private static func labels(_ name: String) -> [ArraySlice<UInt8>] {
        let dot = UInt8(ascii: ".")
        let bytes = Array(name.asciiLowercased.utf8)
        return (bytes.last == dot ? bytes.dropLast() : bytes[...]).split(
            separator: dot, omittingEmptySubsequences: false)
    }

    /// The common name does not count (RFC 9525 §2), although SwiftNIO SSL accepts it.
    public func check(_ certificate: NIOSSLCertificate) throws(ServerNameMissing) {
        let names = certificate._subjectAlternativeNames()
        let isNamed = names.contains { name in
            name.nameType == .dnsName
                && self.isMatched(by: name.contents.withUnsafeBufferPointer { String(decoding: $0, as: UTF8.self) })
        }
        if !isNamed { throw ServerNameMissing(name: self.text) }
    }
}

/// The server's certificate is trusted, but it is for other names.
public struct ServerNameMissing: Error, CustomStringConvertible {
    public var name: String
    public init(name: String) { self.name = name }
    public var description: String { "the certificate is not valid for \(self.name)" }
}

extension NIOSSLClientHandler {
    /// Returns a TLS handler for a client that requires the requested name in the server's certificate.
    ///
    /// SwiftNIO SSL alone also accepts a certificate for the address of the connection. Another server at the same address
    /// could then impersonate the requested one.
    /// - Parameter serverName: the requested name, which is verified if `context` verifies names. If it is nil, the
    ///   certificate must be valid for the address of the connection.
    public static func asking(for serverName: String?, _ context: NIOSSLContext) throws -> NIOSSLClientHandler {
        let verification: CertificateVerification = context.configuration.certificateVerification
        guard let serverName,
            verification == .fullVerification
                || verification == .noHostnameVerification && ServerName.needsOwnCheck(serverName)
        else {
            return try NIOSSLClientHandler(context: context, serverHostname: serverName)
        }
        let wanted = ServerName(serverName)
        return try self._makeSSLClientHandler(context: context, serverHostname: serverName) { certificate, channel in
            channel.eventLoop.makeCompletedFuture { try wanted.check(certificate) }
        }
    }
}
