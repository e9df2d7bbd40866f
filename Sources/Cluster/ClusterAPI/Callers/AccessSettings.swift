import AccessPolicy
import Units

/// The settings of access control (`acl { … }`), the same on every node of a cluster.
public struct AccessSettings: Sendable, Equatable {
    public enum DownPolicy: String, Sendable, CaseIterable {
        case extendCache = "extend-cache"
        case asyncCache = "async-cache"
        case allow, deny
    }

    public var isEnabled = false
    /// The policy for everything without a rule.
    public var defaultPolicy = AccessRights.DefaultPolicy.allow
    /// What a client agent does with a token while no server can be reached.
    public var downPolicy = DownPolicy.extendCache
    /// How long a client agent uses the rights of a token before it asks a server again. A server tells its agents about
    /// changes at once, so this matters only if that fails.
    public var tokenTTL = Nanoseconds.seconds(30)
    /// How long a client agent without servers goes on with the rights that it knows.
    public var longestExtension = Nanoseconds.seconds(86_400)
    /// True when lists of keys need the right `list`.
    public var listsKeysByRight = false
    /// True to refuse tokens that arrive over plain HTTP from other machines.
    public var requiresHTTPS = false
    /// False to record nothing about the rights that are used.
    public var recordsUses = true

    public init() {}
}
