import Units

/// How old a view may be. It errs only towards old.
struct ViewAge: Sendable {
    /// When a server has last confirmed the rows. For rows from the disk, this is the start of the agent.
    private var confirmed: Instant
    /// How long before that the confirmation was. Zero unless the rows are from the disk.
    private var earlier: Nanoseconds = .zero
    /// How old the rows may have been at `confirmed`.
    private var contact: Nanoseconds
    private var knewLeader: Bool
    /// See `LeaseRenewal`.
    private var extraTime: Nanoseconds

    /// A leader that was not heard of for this long does not count as known.
    private static let leaderMemory: Nanoseconds = .seconds(5)

    init(confirmed: Instant, serverContact: Nanoseconds, knewLeader: Bool, extraTime: Nanoseconds = .zero) {
        (self.confirmed, self.extraTime) = (confirmed, extraTime)
        // The number comes from another machine, and sums of it must not overflow.
        self.contact = min(serverContact, Nanoseconds(1 << 61))
        self.knewLeader = knewLeader
    }

    init(restoredAt now: Instant, lastContact: Nanoseconds, unconfirmed: Nanoseconds) {
        self.init(confirmed: now, serverContact: lastContact, knewLeader: false)
        self.earlier = min(unconfirmed, self.contact)
    }

    func lastContact(at now: Instant) -> Nanoseconds { now.since(self.confirmed) + self.contact }
    func unconfirmed(at now: Instant) -> Nanoseconds { now.since(self.confirmed) + self.earlier }
    func knowsLeader(at now: Instant) -> Bool {
        self.knewLeader && self.lastContact(at: now) < Self.leaderMemory + self.extraTime
    }

    /// What follows from two confirmations of the same rows, or of older and newer rows.
    func joined(with other: ViewAge) -> ViewAge {
        var later: ViewAge = other.confirmed >= self.confirmed ? other : self
        later.contact = min(self.lastContact(at: later.confirmed), other.lastContact(at: later.confirmed))
        return later
    }
}
