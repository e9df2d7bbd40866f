import Units

/// This process has seen the cluster begin another history, as after a restore. Clients may still have indexes of the old one.
/// A blocking query would wait until the new log has reached such an index, and miss all changes until then.
public struct NewHistory: Sendable, Equatable {
    /// When this process has noticed it.
    public let noticed: Instant

    /// A client that has failed during the outage asks again within minutes. There is a limit because some clients always send
    /// an index that is too high. They must not ask in a tight loop for good.
    private static let doubtTime: Nanoseconds = .seconds(900)

    public init(noticed: Instant) { self.noticed = noticed }

    /// True while a blocking query must not wait if its index is higher than that of its answer.
    public func doubtsIndexes(at now: Instant) -> Bool { now.since(self.noticed) < Self.doubtTime }
}
