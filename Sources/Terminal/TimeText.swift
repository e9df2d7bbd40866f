import Glibc
import JSON

/// Shows the API's times to people.
package enum TimeText {
    /// Nil if `time` is not like `2026-12-17T22:18:15Z`.
    /// - Parameters:
    ///   - format: as for `strftime`. Names are English.
    ///   - isLocal: true for this machine's time zone, false for UTC.
    package static func of(_ time: String, format: String, isLocal: Bool) -> String? {
        guard let nanoseconds = RFC3339.parse(time) else { return nil }
        var seconds = time_t(nanoseconds / 1_000_000_000)
        var parts = tm()
        guard (isLocal ? localtime_r(&seconds, &parts) : gmtime_r(&seconds, &parts)) != nil else { return nil }
        var text = [CChar](repeating: 0, count: 64)
        let count = strftime(&text, 64, format, &parts)
        return String(decoding: text[..<count].map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
}
