import Files
import Glibc
import NIOCore
import NIOPosix
import NIOSSL

/// Describes socket errors for users, without function names, error numbers or source locations.
public enum SocketFailure {
    public static func text(_ error: any Error) -> String {
        switch error {
        case let io as IOError:
            return systemReason(io.errnoCode).lowercased()
        case let connection as NIOConnectionError:
            return connection.connectionErrors.first.map { self.text($0.error) }
                ?? (connection.dnsAError as? NameLookupError)?.description ?? "no such host \(connection.host)"
        case ChannelError.connectTimeout(_):
            return "no response in time"
        default:
            guard let reason = self.tlsReason(error) else { return "\(error)" }
            return "TLS failed: " + reason.lowercased().replacing("_", with: " ")
        }
    }

    /// Why listening on an address failed. `flag` is the agent's option that selects another port.
    public static func text(listening error: any Error, flag: String) -> String {
        let text = self.text(error)
        guard let io = error as? IOError, io.errnoCode == EADDRINUSE else { return text }
        return "\(text); stop the program that uses it, or choose another port (\(flag))"
    }

    /// True when the machine has answered that nothing listens at the address.
    public static func isRefusal(_ error: any Error) -> Bool {
        switch error {
        case let io as IOError: io.errnoCode == ECONNREFUSED
        case let connection as NIOConnectionError:
            !connection.connectionErrors.isEmpty && connection.connectionErrors.allSatisfy { self.isRefusal($0.error) }
        default: false
        }
    }

    /// True when the other side has rejected this node's certificate.
    public static func isDistrust(_ error: any Error) -> Bool {
        ["SSLV3_ALERT_CERTIFICATE_UNKNOWN", "TLSV1_ALERT_UNKNOWN_CA"].contains(self.tlsReason(error))
    }

    /// True when the other side has ended the handshake with an alert of TLS.
    public static func isAlert(_ error: any Error) -> Bool { self.tlsReason(error)?.contains("_ALERT_") == true }

    /// BoringSSL's name of the first error; nil when the error is not from TLS.
    private static func tlsReason(_ error: any Error) -> String? {
        var cause = error as? BoringSSLError
        if case .handshakeFailed(let reason)? = error as? NIOSSLError { cause = reason }
        guard case .sslError(let stack)? = cause, let first = stack.first else { return nil }
        // The text has the form "Error: NUMBER error:CODE:LIBRARY:FUNCTION:REASON at FILE:LINE", or is a plain text.
        let parts = first.description.split(separator: ":")
        if parts.count > 5 { return String(parts[5].prefix { $0 != " " }) }
        return parts.last.map { part in String(part.drop { $0 == " " }) }
    }
}

public struct NameLookupError: Error, Equatable, CustomStringConvertible {
    public let host: String
    public let reason: String

    public init(host: String, reason: String) { (self.host, self.reason) = (host, reason) }

    public var description: String { "\(self.reason) \(self.host)" }
}
