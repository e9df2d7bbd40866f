/// Why an item of `retry_join` can't be read, or has no answer. The text contains no secret.
public struct DiscoveryError: Error, Sendable, Equatable, CustomStringConvertible {
    public let description: String

    init(_ text: String) { self.description = text }

    /// Makes the words of a server or program fit for the log: one short line without these secrets.
    static func repeating(_ text: String, hiding secrets: [String]) -> String {
        var text = text
        // A short secret can be a part of a long one.
        for secret in secrets.sorted(by: { $0.utf8.count > $1.utf8.count }) where !secret.isEmpty {
            text = text.replacing(secret, with: "<hidden>")
        }
        let words = text.unicodeScalars.split { $0.value <= 0x20 || $0.value == 0x7F }
        let line = words.map { String(Substring($0)) }.joined(separator: " ")
        return line.count > 1024 ? line.prefix(1024) + "…" : line
    }
}
