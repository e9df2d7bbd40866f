/// Why a call failed.
public enum GRPCError: Error, Sendable, CustomStringConvertible {
    /// The status from the other side, or one that this side has determined.
    case status(GRPCCode, String)
    /// No connection could be established; contains NIO's error.
    case unreachable(any Error)
    /// The TLS handshake failed; contains an error of NIO or NIOSSL.
    case untrusted(any Error)

    public var code: GRPCCode {
        switch self {
        case .status(let code, _): code
        case .unreachable, .untrusted: .unavailable
        }
    }

    public var message: String {
        switch self {
        case .status(_, let text): text
        case .unreachable(let error): "no connection: \(error)"
        case .untrusted(let error): "TLS: \(error)"
        }
    }

    public var description: String { "\(self.code): \(self.message)" }
}

/// gRPC's error statuses with their numbers in the protocol.
public enum GRPCCode: Int, Sendable, CaseIterable {
    case cancelled = 1
    case unknown = 2
    case invalidArgument = 3
    case deadlineExceeded = 4
    case notFound = 5
    case alreadyExists = 6
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9
    case aborted = 10
    case outOfRange = 11
    case unimplemented = 12
    case internalError = 13
    case unavailable = 14
    case dataLoss = 15
    case unauthenticated = 16
}
