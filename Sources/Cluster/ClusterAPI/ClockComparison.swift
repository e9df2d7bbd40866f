import Units

/// How the wall clocks of the servers compare. Work that lasts, or can't be undone, must not follow a wrong clock.
public struct ClockComparison: Sendable, Equatable {
    /// Names the clocks that differ from most others. Nil if all agree.
    public var difference: String?
    /// True if at least as many clocks differ from this server's as agree with it.
    public var doubtsOwn: Bool

    public init(difference: String? = nil, doubtsOwn: Bool = false) {
        self.difference = difference
        self.doubtsOwn = doubtsOwn
    }

    /// Throws if the clocks differ. Call it before making something that all servers must be able to use.
    public func demandAgreement() throws(ClusterError) {
        guard let difference else { return }
        throw .refused(.conflict, "the clocks differ: \(difference). Let all servers take their time from NTP")
    }

    /// Throws if this server's own clock is in doubt. Call it before making something that only this server dates. One
    /// other wrong clock does not stop it.
    public func demandOwn() throws(ClusterError) {
        if self.doubtsOwn { try self.demandAgreement() }
    }
}

extension ServerAPI {
    /// The default, for a server that has no peers with clocks of their own.
    public func compareClocks() async -> ClockComparison { ClockComparison() }
}
