import Sockets

/// Why a request could not be sent, or why there is no usable response.
public enum WebError: Error, Sendable {
    /// Nothing was sent, because the URL, the method or a header is invalid. The text says which.
    case unsendable(String)
    /// No connection could be established; contains NIO's error.
    case unreachable(any Error)
    /// The TLS handshake or the encrypted connection failed; contains NIOSSL's error.
    case insecure(any Error)
    /// An established connection failed; contains NIO's error.
    case broken(any Error)
    /// The time limit of the request was reached.
    case timedOut
    /// The server closed the connection without a response.
    case unanswered
    /// The server closed the connection before the response was complete.
    case cutOff
    /// The response is not valid HTTP/1, or a part of it exceeds its limit. The text says which part, in Go's words.
    case malformed(String)
    /// There were too many redirects; contains the number of requests.
    case redirected(Int)
    /// The body is longer than the reader's limit, in bytes.
    case tooLong(Int)
    /// The proxy has not connected the client to the server. The address has no credentials.
    indirect case proxy(address: String, WebError)

    /// True if the server's certificate has expired, or is not valid yet.
    public var isCertificateOutOfDate: Bool {
        switch self {
        case .unreachable(let cause), .insecure(let cause), .broken(let cause): cause is CertificateOutOfDate
        default: false
        }
    }

    /// True if the server's certificate is untrusted, expired or for another name.
    public var isInvalidCertificate: Bool {
        switch self {
        case .unreachable(let cause), .insecure(let cause), .broken(let cause): TLSFailure.isInvalidCertificate(cause)
        default: false
        }
    }
}

extension WebError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .unsendable(let text), .malformed(let text): text
        case .unreachable(let cause), .insecure(let cause), .broken(let cause): "\(cause)"
        case .timedOut: "timed out"
        case .unanswered: "EOF"
        case .cutOff: "unexpected EOF"
        case .redirected(let count): "stopped after \(count) redirects"
        case .tooLong(let limit): "the response is longer than \(limit) bytes"
        case .proxy(let address, let cause): "the proxy \(address): \(cause)"
        }
    }
}

/// Quotes and shortens text from a stranger, so that it can be shown to users.
func quoted(_ bytes: some Collection<UInt8>) -> String {
    var text = "\""
    for scalar in String(decoding: bytes.prefix(100), as: UTF8.self).unicodeScalars {
        switch scalar {
        case "\"", "\\": text += "\\\(scalar)"
        case "\r": text += "\\r"
        case "\n": text += "\\n"
        case "\t": text += "\\t"
        case "\0"..<" ", "\u{7F}": text += "\\x" + (scalar.value < 16 ? "0" : "") + String(scalar.value, radix: 16)
        default: text.unicodeScalars.append(scalar)
        }
    }
    return text + (bytes.count > 100 ? "\"..." : "\"")
}

func quoted(_ text: some StringProtocol) -> String { quoted(Array(text.utf8)) }
