import Units

/// Decides when a node requests a new certificate and when it warns that the renewal has failed. It is a value; the
/// caller provides the time.
public struct RenewalTimes: Sendable {
    private var lastAttempt: UnixSeconds?
    private var lastWarning: UnixSeconds?
    /// The attempts in a row that did not bring the missing names.
    private var namesAttempts = 0

    /// The time between two attempts, in seconds.
    public static let attemptInterval: Int64 = 60
    /// The time between two attempts while only names are missing.
    private static let namesBackoff: Backoff = .init(from: .seconds(60), to: .seconds(3600))
    /// The time between two warnings, in seconds; shorter on the last day.
    private static let warningInterval: Int64 = UnixSeconds.day
    private static let lastDayInterval: Int64 = UnixSeconds.hour

    public init() {}

    /// Returns true once a minute after half of the certificate's life, and while the certificate is not valid yet.
    ///
    /// In between, it returns true while the certificate lacks some of the `names`, with growing pauses. Servers don't grant a
    /// name while another node has it. A name that is no longer wanted counts, too.
    public mutating func attemptIsDue(
        _ credentials: NodeCredentials, names: ServedNames = .none, now: UnixSeconds
    ) -> Bool {
        let isOld = now >= credentials.renewAt || now < credentials.notBefore
        let hasNames = names == .none || credentials.names.contains(names) && names.contains(credentials.names)
        guard isOld || !hasNames else {
            self.lastAttempt = nil
            self.namesAttempts = 0
            return false
        }
        let pause: Nanoseconds = Self.namesBackoff.shortest(after: self.namesAttempts)
        let interval: Int64 = isOld ? Self.attemptInterval : Int64(pause.rawValue / 1_000_000_000)
        if let lastAttempt, now >= lastAttempt, now < lastAttempt.adding(seconds: interval) { return false }
        self.lastAttempt = now
        self.namesAttempts = isOld ? 0 : self.namesAttempts + 1
        return true
    }

    /// A warning for the operator when at most a quarter of the certificate's life is left, because the renewal has
    /// then failed for weeks. Given once a day, and once an hour on the last day.
    public mutating func warning(_ credentials: NodeCredentials, now: UnixSeconds) -> String? {
        let left = credentials.expiry.rawValue - now.rawValue
        guard left <= (credentials.expiry.rawValue - credentials.notBefore.rawValue) / 4 else {
            self.lastWarning = nil
            return nil
        }
        let interval = left > UnixSeconds.day ? Self.warningInterval : Self.lastDayInterval
        if let lastWarning, now >= lastWarning, now < lastWarning.adding(seconds: interval) { return nil }
        self.lastWarning = now
        if left <= 0 {
            return
                "this node's certificate has expired: other nodes refuse it. Check its clock, or give it a new join token or JWT"
        }
        let time = left > UnixSeconds.day ? "\(left / UnixSeconds.day) days" : "\(left / UnixSeconds.hour + 1) hours"
        return "this node's certificate expires in \(time) and has not been renewed"
    }
}
