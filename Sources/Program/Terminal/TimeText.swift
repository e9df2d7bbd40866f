import Glibc
import JSON

/// Shows the API's times to people.
public enum TimeText {
    /// The two largest units, such as `3h 12m`.
    public static func span(seconds: UInt64) -> String {
        let parts = [
            (seconds / 86_400, "d"), (seconds / 3600 % 24, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s"),
        ]
        let shown = parts.drop { $0.0 == 0 }.prefix(2).map { "\($0.0)\($0.1)" }
        return shown.isEmpty ? "0s" : shown.joined(separator: " ")
    }

    /// Nil if `time` is not like `2026-12-17T22:18:15Z`.
    /// - Parameters:
    ///   - format: as for `strftime`. Names are English.
    ///   - isLocal: true for this machine's time zone, false for UTC.
    public static func of(_ time: String, format: String, isLocal: Bool) -> String? {
        guard let nanoseconds = RFC3339.parse(time) else { return nil }
        var seconds = time_t(nanoseconds / 1_000_000_000)
        var parts = tm()
        guard (isLocal ? localtime_r(&seconds, &parts) : gmtime_r(&seconds, &parts)) != nil else { return nil }
        var text = [CChar](repeating: 0, count: 64)
        let count = strftime(&text, 64, format, &parts)
        return String(decoding: text[..<count].map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
}
