import Units

/// Times as Go writes and reads them in JSON: `2026-11-24T07:08:10.123456789Z` (RFC 3339).
public enum RFC3339 {
    private static let second: UInt64 = 1_000_000_000

    /// Formats seconds since 1970 like `2026-11-24T07:08:10Z`.
    public static func format(second: Int) -> String { self.format(second: second, fraction: 0, digits: 0) }

    /// - Parameters:
    ///   - time: in nanoseconds since 1970.
    ///   - digits: how many of the nine decimal places to show. Nil shows all but the zeros at the end, like Go.
    public static func format(_ time: UInt64, digits: Int? = nil) -> String {
        var (fraction, count): (Int, Int) = (Int(time % Self.second), 9)
        while count > max(digits ?? 0, 0), digits != nil || fraction % 10 == 0 {
            (fraction, count) = (fraction / 10, count - 1)
        }
        return self.format(second: Int(time / Self.second), fraction: fraction, digits: count)
    }

    private static func format(second: Int, fraction: Int, digits: Int) -> String {
        let time = CivilTime(secondsSince1970: second)
        var output = OutputBuffer(capacity: 32)
        output.write(text: time.year.padded(to: 4))
        output.write("-", time.month)
        output.write("-", time.day)
        output.write("T", time.hour)
        output.write(":", time.minute)
        output.write(":", time.second)
        if digits > 0 { output.write(".", fraction, digits: digits) }
        output.write(UInt8(ascii: "Z"))
        return output.withBytes { String(decoding: $0, as: UTF8.self) }
    }

    /// The time in nanoseconds since 1970. Nil for invalid text, and for times before 1970 and after 2500.
    public static func parse(_ text: String) -> UInt64? {
        let bytes = Array(text.utf8)
        guard bytes.count >= 20, [4, 7].allSatisfy({ bytes[$0] == UInt8(ascii: "-") }),
            bytes[10] | 0x20 == UInt8(ascii: "t"),
            [13, 16].allSatisfy({ bytes[$0] == UInt8(ascii: ":") }),
            let year = number(bytes[0..<4]), let month = number(bytes[5..<7]), let day = number(bytes[8..<10]),
            let hour = number(bytes[11..<13]), let minute = number(bytes[14..<16]),
            let seconds = number(bytes[17..<19]),
            (1969...2500).contains(year),
            let time = CivilTime(year: year, month: month, day: day, hour: hour, minute: minute, second: seconds)
        else { return nil }
        var rest = bytes[19...]
        guard let fraction = self.takeFraction(&rest), let offset = self.offset(rest) else { return nil }
        let whole = time.secondsSince1970 - offset
        return whole < 0 ? nil : UInt64(whole) * Self.second + fraction
    }

    /// Nanoseconds. Further digits are ignored.
    private static func takeFraction(_ rest: inout ArraySlice<UInt8>) -> UInt64? {
        guard rest.first == UInt8(ascii: ".") else { return 0 }
        let digits = rest.dropFirst().prefix { (0x30...0x39).contains($0) }
        rest = rest[digits.endIndex...]
        guard !digits.isEmpty, let value = number(digits.prefix(9)) else { return nil }
        return UInt64(value) * (0..<(9 - digits.prefix(9).count)).reduce(1) { power, _ in power * 10 }
    }

    /// `Z` or `+02:00`, in seconds.
    private static func offset(_ bytes: ArraySlice<UInt8>) -> Int? {
        let bytes = Array(bytes)
        if bytes.count == 1, bytes[0] | 0x20 == UInt8(ascii: "z") { return 0 }
        guard bytes.count == 6, bytes[3] == UInt8(ascii: ":"), let hours = number(bytes[1..<3]),
            let minutes = number(bytes[4..<6]), hours < 24, minutes < 60
        else { return nil }
        switch bytes[0] {
        case UInt8(ascii: "+"): return hours * 3600 + minutes * 60
        case UInt8(ascii: "-"): return -(hours * 3600 + minutes * 60)
        default: return nil
        }
    }
}

extension OutputBuffer {
    fileprivate mutating func write(_ separator: Unicode.Scalar, _ number: Int, digits: Int = 2) {
        let place: UnsafeMutablePointer<UInt8> = self.room(for: digits + 1)
        place[0] = UInt8(ascii: separator)
        var rest: UInt = number.magnitude
        for digit in (1...digits).reversed() {
            (place[digit], rest) = (UInt8(ascii: "0") + UInt8(rest % 10), rest / 10)
        }
    }
}

private func number(_ digits: ArraySlice<UInt8>) -> Int? {
    digits.allSatisfy { (0x30...0x39).contains($0) } ? digits.reduce(0) { $0 * 10 + Int($1 - 0x30) } : nil
}
