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

    // The arithmetic counts eras of 400 years, and its years begin on 1 March. The leap day is then the last day of a
    // year, and month m starts on the same day of every year: (153 * m + 2) / 5, which gives 0, 31, 61, 92 … 337.
    private static let daysInEra = 146_097
    /// The days from 1 March 0000 to 1970.
    private static let daysUntil1970 = 719_468

    public init(secondsSince1970 seconds: Int) {
        let (days, inDay) = divide(seconds, by: 86_400)
        let (era, inEra) = divide(days + Self.daysUntil1970, by: Self.daysInEra)
        let yearOfEra = (inEra - inEra / 1460 + inEra / 36_524 - inEra / 146_096) / 365
        let inYear = inEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let marchMonth = (5 * inYear + 2) / 153
        self.year = era * 400 + yearOfEra + (marchMonth < 10 ? 0 : 1)
        self.month = (marchMonth + 2) % 12 + 1
        self.day = inYear - (153 * marchMonth + 2) / 5 + 1
        self.hour = inDay / 3600
        self.minute = inDay / 60 % 60
        self.second = inDay % 60
        self.secondsSince1970 = seconds
    }

    /// Nil for a time that does not exist, and outside of the years 0 to 9999.
    public init?(year: Int, month: Int, day: Int, hour: Int, minute: Int, second: Int) {
        guard (0...9999).contains(year), (1...12).contains(month), (1...31).contains(day), (0..<24).contains(hour),
            (0..<60).contains(minute), (0..<60).contains(second)
        else { return nil }
        let (era, yearOfEra) = divide(month > 2 ? year : year - 1, by: 400)
        let inYear = (153 * ((month + 9) % 12) + 2) / 5 + day - 1
        let inEra = 365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100 + inYear
        let days = era * Self.daysInEra + inEra - Self.daysUntil1970
        self.init(secondsSince1970: days * 86_400 + hour * 3600 + minute * 60 + second)
        // 30 February has become a day in March.
        if self.day != day { return nil }
    }

    /// 0 is Sunday, 6 is Saturday.
    public var weekday: Int { divide(divide(self.secondsSince1970, by: 86_400).quotient + 4, by: 7).remainder }

    /// `2026-11-24`
    public var dateText: String { "\(self.year.padded(to: 4))-\(self.month.padded(to: 2))-\(self.day.padded(to: 2))" }

    /// `07:08:10`
    public var clockText: String {
        "\(self.hour.padded(to: 2)):\(self.minute.padded(to: 2)):\(self.second.padded(to: 2))"
    }
}

/// Rounds down, so that the remainder is never negative.
private func divide(_ value: Int, by divisor: Int) -> (quotient: Int, remainder: Int) {
    let (quotient, remainder) = value.quotientAndRemainder(dividingBy: divisor)
    return remainder < 0 ? (quotient - 1, remainder + divisor) : (quotient, remainder)
}

extension Int {
    /// The decimal digits of a number from 0 on, with leading zeros if there are fewer than `count`.
    public func padded(to count: Int) -> String {
        let digits = String(self)
        return String(repeating: "0", count: Swift.max(0, count - digits.utf8.count)) + digits
    }
}
