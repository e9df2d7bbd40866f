import AccessPolicy

/// Whether a cluster has access control, and with which default policy.
public enum AccessMode: String, Sendable {
    case off, allow, deny

    public init(_ settings: AccessSettings) { self = settings.isEnabled ? Self(settings.defaultPolicy) : .off }

    public init(_ policy: AccessRights.DefaultPolicy) { self = policy == .deny ? .deny : .allow }

    /// The parameter with the mode that an agent believes in. A server with another mode answers at once.
    public static let parameter = "mode"
    /// The header with the server's mode.
    public static let header = "X-Serai-Access"
    /// The file in the data directory of a client agent that keeps the mode of its servers.
    public static let fileName = "access-mode"
    /// The file contains this text until a server has sent its mode. The agent writes it before it joins.
    public static let unknown = "unknown"
}
