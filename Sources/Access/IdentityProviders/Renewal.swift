/// Decides when a provider is asked again for its keys. Times are those of a clock that never goes back.
public struct Renewal: Sendable {
    public struct Settings: Sendable {
        /// Younger keys are not renewed.
        public var fresh = Duration.seconds(5 * 60)
        /// With keys older than this, a login waits for new ones, so that a key that the provider withdraws is soon
        /// refused.
        public var patient = Duration.seconds(3600)
        /// How long keys are used when the provider does not answer.
        public var usable = Duration.seconds(24 * 3600)
        /// The shortest pause between two requests to the provider, whatever is asked of us.
        public var pause = Duration.seconds(5)

        public init() {}
    }

    enum Step: Equatable {
        case use
        /// Renews the keys, while the login goes on with those that are known.
        case useAndRenew
        case renewFirst
        case refuse
    }

    private let settings: Settings
    private var tried: Duration?
    private var succeeded: Duration?
    private var hasFailed = false

    init(_ settings: Settings) { self.settings = settings }

    /// - Parameter isKnown: true when the kept keys are enough for the login.
    func step(isKnown: Bool, now: Duration) -> Step {
        let mayTry = self.tried.map { now - $0 >= self.settings.pause } ?? true
        guard isKnown, let succeeded = self.succeeded, now - succeeded < self.settings.usable else {
            return mayTry ? .renewFirst : .refuse
        }
        let age = now - succeeded
        if age < self.settings.fresh || !mayTry { return .use }
        // While the provider is gone, nobody waits for it whose key is known.
        return age < self.settings.patient || self.hasFailed ? .useAndRenew : .renewFirst
    }

    /// The keys are too old to be used, even by those whose key is known.
    func isOver(now: Duration) -> Bool { self.succeeded.map { now - $0 >= self.settings.usable } ?? true }

    mutating func finished(hasFailed: Bool, now: Duration) {
        self.tried = now
        self.hasFailed = hasFailed
        if !hasFailed { self.succeeded = now }
    }
}
