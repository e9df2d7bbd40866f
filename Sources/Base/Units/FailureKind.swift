/// Why a request is refused. Code names and compares kinds, and only this file gives them their numbers. They are HTTP
/// statuses, and nodes send each other the same numbers. It is no enum, because a newer node may send another.
public struct FailureKind: Sendable, Hashable {
    public let status: Int

    /// Wraps a status that another node or program has sent.
    public init(status: some BinaryInteger) { self.status = Int(clamping: status) }

    public static let invalid: FailureKind = .init(status: 400)
    /// The request is about tokens, and access control is off. Consul answers so.
    public static let noAccessControl: FailureKind = .init(status: 401)
    public static let denied: FailureKind = .init(status: 403)
    public static let notFound: FailureKind = .init(status: 404)
    public static let conflict: FailureKind = .init(status: 409)
    public static let tooLarge: FailureKind = .init(status: 413)
    /// A limit is reached. The same request may succeed later.
    public static let tooMany: FailureKind = .init(status: 429)
    /// Consul also answers so to many requests that are wrong.
    public static let failed: FailureKind = .init(status: 500)
    public static let unsupported: FailureKind = .init(status: 501)
    /// This node can't answer now. It may later, and another node may at once.
    public static let unavailable: FailureKind = .init(status: 503)

    /// True if the request or its sender is at fault, and not the node that answers.
    public var blamesRequest: Bool { self.status < 500 }
}
