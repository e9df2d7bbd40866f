import Units

/// The settings of an agent's views.
public struct ViewSettings: Sendable, Equatable {
    /// The maximum size of all views' rows in their encoded form. The least recently used views are removed first.
    public var bytesMax: ByteCount = .mebibytes(128)
    public var viewsMax = 4096
    /// A view is removed if nobody has used it for this long.
    public var idleTime = Nanoseconds.seconds(600)
    /// How long a server may hold a request while nothing changes.
    public var wait = Nanoseconds.seconds(600)
    /// How long to wait for the first rows.
    public var firstTime = Nanoseconds.seconds(2)
    /// How long the agent remembers that a topic can't be followed.
    public var refusalTime = Nanoseconds.seconds(60)
    /// True if a server passes the views on. Its agents would at once ask again for one that was pushed out, so new topics are
    /// refused instead.
    public var isShared: Bool = false

    public init() {}
}
