import Glibc
import JSON

/// Wall-clock time in whole seconds since 1970, as in certificates and tokens. Comparisons must tolerate clock
/// differences, so never use it to order events.
public struct UnixSeconds: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: Int64
    @inlinable public init(rawValue: Int64) { self.rawValue = rawValue }
    @inlinable public init(_ value: Int64) { self.rawValue = value }

    /// The current time of this machine's clock.
    public static func now() -> UnixSeconds {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return UnixSeconds(Int64(time.tv_sec))
    }

    @inlinable public static func < (left: UnixSeconds, right: UnixSeconds) -> Bool { left.rawValue < right.rawValue }

    /// Adds seconds (negative: subtracts). Stops at the ends of the range.
    public func adding(seconds: Int64) -> UnixSeconds {
        let (sum, overflow) = self.rawValue.addingReportingOverflow(seconds)
        return UnixSeconds(overflow ? (seconds < 0 ? .min : .max) : sum)
    }

    public var description: String { "\(self.rawValue)" }

    /// For people, such as `2026-11-24T07:08:10Z`. It stays within the years 1970 to 9999.
    public var date: String { RFC3339.format(second: Int(min(max(self.rawValue, 0), 253_402_300_799))) }

    public static let hour: Int64 = 3600
    public static let day: Int64 = 86_400
}
