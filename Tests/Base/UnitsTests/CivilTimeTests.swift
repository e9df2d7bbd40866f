import Testing
import Units

@Suite struct CivilTimeTests {
    @Test(
        arguments: [
            (0, "1970-01-01 00:00:00", 4), (-1, "1969-12-31 23:59:59", 3), (951_868_799, "2000-02-29 23:59:59", 2),
            (4_107_542_400, "2100-03-01 00:00:00", 1), (-62_167_219_200, "0000-01-01 00:00:00", 6),
            (253_402_300_799, "9999-12-31 23:59:59", 5),
        ])
    func secondsBecomeADateAndBack(_ seconds: Int, _ text: String, _ weekday: Int) {
        let time = CivilTime(secondsSince1970: seconds)
        #expect("\(time.dateText) \(time.clockText)" == text)
        #expect(time.weekday == weekday)
        let again = CivilTime(
            year: time.year, month: time.month, day: time.day, hour: time.hour, minute: time.minute, second: time.second
        )
        #expect(again == time)
    }

    @Test(arguments: [(1900, 365), (2000, 366), (2024, 366), (2026, 365)])
    func aYearHasOnlyItsOwnDays(_ year: Int, _ count: Int) {
        let days = (0...13).flatMap { month in
            (0...32).compactMap { CivilTime(year: year, month: month, day: $0, hour: 0, minute: 0, second: 0) }
        }
        #expect(days.count == count)
        #expect(zip(days, days.dropFirst()).allSatisfy { $1.secondsSince1970 - $0.secondsSince1970 == 86_400 })
    }
}
