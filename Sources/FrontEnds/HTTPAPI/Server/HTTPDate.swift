import Glibc
import Synchronization
import Units

/// The `Date` header, which is formatted once a second (RFC 9110 §5.6.7).
public final class HTTPDate: Sendable {
    static let shared = HTTPDate()

    private struct Cached {
        var second = -1
        var line: [UInt8] = []
    }

    private let cached = Mutex(Cached())

    /// With its line break.
    var line: [UInt8] {
        let second = time(nil)
        return self.cached.withLock { cached in
            if cached.second != second {
                cached.second = second
                cached.line = Array("Date: \(HTTPDate.format(second: second))\r\n".utf8)
            }
            return cached.line
        }
    }

    /// Formats seconds since 1970 like `Tue, 24 Nov 2026 07:08:10 GMT`.
    static func format(second: Int) -> String {
        let time = CivilTime(secondsSince1970: second)
        let names = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
        let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        let date = "\(time.day.padded(to: 2)) \(months[time.month - 1]) \(time.year)"
        return "\(names[time.weekday]), \(date) \(time.clockText) GMT"
    }

    public static var now: Int { time(nil) }
}
