import Units

/// Converts between seconds since 1970 and the times in certificates: UTCTime or GeneralizedTime (RFC 5280 §4.1.2.5).
enum CertificateTime {
    /// The years 0000 to 9999.
    private static let range: ClosedRange<Int64> = -62_167_219_200...253_402_300_799

    static func der(_ seconds: Int64) throws(CryptographyError) -> [UInt8] {
        guard Self.range.contains(seconds) else { throw .malformed("a time beyond the year 9999") }
        let time = CivilTime(secondsSince1970: Int(seconds))
        let isShort = (1950..<2050).contains(time.year)
        let numbers = [time.year / 100, time.year % 100, time.month, time.day, time.hour, time.minute, time.second]
        let text = numbers.dropFirst(isShort ? 1 : 0).map { $0.padded(to: 2) }.joined() + "Z"
        return DER.element(isShort ? Tag.utcTime : Tag.generalizedTime, Array(text.utf8))
    }

    static func read(_ element: DERElement) throws(CryptographyError) -> Int64 {
        let isShort = element.tag == Tag.utcTime
        guard isShort || element.tag == Tag.generalizedTime, element.content.count == (isShort ? 13 : 15),
            element.content.last == UInt8(ascii: "Z"),
            element.content.dropLast().allSatisfy({ (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) })
        else { throw .malformed("a time") }
        let digits = element.content.dropLast().map { Int($0 - UInt8(ascii: "0")) }
        let numbers = stride(from: 0, to: digits.count, by: 2).map { digits[$0] * 10 + digits[$0 + 1] }
        let year = isShort ? numbers[0] + (numbers[0] < 50 ? 2000 : 1900) : numbers[0] * 100 + numbers[1]
        let rest = Array(numbers.dropFirst(isShort ? 1 : 2))
        let time = CivilTime(year: year, month: rest[0], day: rest[1], hour: rest[2], minute: rest[3], second: rest[4])
        guard let time else { throw .malformed("a time") }
        return Int64(time.secondsSince1970)
    }
}
