import Glibc

/// A date of the Gregorian calendar and a time of day, in UTC and without leap seconds.
public struct CivilTime: Sendable, Equatable {
    public let year: Int
    /// 1 to 12.
    public let month: Int
    /// 1 to 31.
    public let day: Int
    public let hour: Int
    public let minute: Int
    public let second: Int
    /// Negative before 1970.
    public let secondsSince1970: Int
    /// 0 is Sunday, 6 is Saturday.
    public let weekday: Int

    /// - Parameter seconds: within two billion years of 1970. The fields of other times have no meaning.
    public init(secondsSince1970 seconds: Int) {
        let ofDay: Int = (seconds % 86_400 + 86_400) % 86_400
        // With a zone such as `TZ=right/UTC`, the C library counts leap seconds. They can't move noon to another day.
        var (noon, parts): (time_t, tm) = (seconds &- ofDay &+ 43_200, tm())
        gmtime_r(&noon, &parts)
        (self.year, self.month, self.day) = (Int(parts.tm_year) + 1900, Int(parts.tm_mon) + 1, Int(parts.tm_mday))
        (self.hour, self.minute, self.second) = (ofDay / 3600, ofDay / 60 % 60, ofDay % 60)
        (self.weekday, self.secondsSince1970) = (Int(parts.tm_wday), seconds)
    }

    /// Nil for a time that does not exist, and outside of the years 0 to 9999.
    public init?(year: Int, month: Int, day: Int, hour: Int, minute: Int, second: Int) {
        guard (0...9999).contains(year), (1...12).contains(month), (1...31).contains(day), (0..<24).contains(hour),
            (0..<60).contains(minute), (0..<60).contains(second)
        else { return nil }
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (Int32(year - 1900), Int32(month - 1), Int32(day))
        parts.tm_hour = 12
        let midnight: Int = (timegm(&parts) - 43_200) / 3600 * 3600
        self.init(secondsSince1970: midnight + hour * 3600 + minute * 60 + second)
        // 30 February has become a day in March.
        if self.day != day { return nil }
    }

    /// `2026-11-24`
    public var dateText: String { "\(self.year.padded(to: 4))-\(self.month.padded(to: 2))-\(self.day.padded(to: 2))" }

    /// `07:08:10`
    public var clockText: String {
        "\(self.hour.padded(to: 2)):\(self.minute.padded(to: 2)):\(self.second.padded(to: 2))"
    }
}

extension Int {
    /// The decimal digits of a number from 0 on, with leading zeros if there are fewer than `count`.
    public func padded(to count: Int) -> String {
        let digits = String(self)
        return String(repeating: "0", count: Swift.max(0, count - digits.utf8.count)) + digits
    }
}
