import ClusterAPI
import Units

/// The deadline by which a starting node must find a first server.
public struct JoinDeadline: Sendable {
    private let time: Nanoseconds?
    private let start = SystemClock.now()
    public var isMet = false

    /// Nil for no deadline.
    public init(_ time: Nanoseconds?) { self.time = time }

    /// The error that ends the process after the deadline, or nil.
    public func complaint(_ addresses: [String]) -> String? {
        guard let time = self.time, !self.isMet, SystemClock.now().since(self.start) >= time else { return nil }
        let seconds = Double(time.rawValue / 1_000_000) / 1000
        return "no server was found within \(seconds) s (retry_max times retry_interval) at "
            + addresses.joined(separator: ", ")
    }
}

/// The time limits for a join that a user requests.
public enum JoinTimes {
    public static let lookup = Nanoseconds.seconds(3)
    public static let answer = Nanoseconds.seconds(3)
}
