internal import COpenSSL

/// The errors of this module. No text contains key material.
public enum CryptographyError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Bytes or text from outside are invalid; the text names the problem.
    case malformed(String)
    /// A sealed box has been changed, or was made with another key or for another place.
    case notAuthentic
    /// OpenSSL has failed; the text contains its reason.
    case failed(String)

    public var description: String {
        switch self {
        case .malformed(let what): "malformed: \(what)"
        case .notAuthentic: "not authentic"
        case .failed(let what): "failed: \(what)"
        }
    }

    /// The reason for the latest failure of an OpenSSL call. This also clears OpenSSL's error queue.
    static func openSSL(_ call: String) -> CryptographyError {
        let code = ERR_get_error()
        ERR_clear_error()
        let reason = ERR_reason_error_string(code).map { String(cString: $0) }
        return .failed("\(call): \(reason ?? "no reason given")")
    }
}

enum Library {
    /// Call it before the first function that looks up an algorithm. It makes OpenSSL ignore the machine's openssl.cnf,
    /// so that all servers can read what one of them has sealed or signed. It also prevents a cleanup at exit, because
    /// other threads may still be using OpenSSL.
    static func start() { _ = Self.isStarted }

    private static let isStarted =
        OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT), nil) == 1
}
