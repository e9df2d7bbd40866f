import Units

/// Removes secrets from a text that may repeat what a user has written: a line of the log, an error, the output of a check.
///
/// - `https://name:password@host` becomes `https://host`.
/// - `secret_access_key=…`, `?token=…` and their like get the value `<hidden>`.
/// - So does all that is a secret by its form.
public enum Redaction {
    private static let secretWords = ["token", "secret", "passw", "credential", "signature", "apikey", "_key", "-key"]
    /// These are secrets only in the query of a URL.
    private static let secretParameters = ["key", "sig", "auth", "pass", "pwd"]

    public static func of(_ text: String) -> String {
        let text: String = Secret.hidingShapes(in: text)
        guard text.utf8.contains(where: { $0 == UInt8(ascii: "@") || $0 == UInt8(ascii: "=") }) else { return text }
        return String(decoding: self.withoutValues(self.withoutUsers(Array(text.utf8))), as: UTF8.self)
    }

    /// Makes the words of a server or program fit for the log: one short line without these secrets.
    public static func repeating(_ text: String, hiding secrets: [Secret]) -> String {
        var text = text
        // A peer may repeat a secret as it was in a URL or a form.
        let secrets: [String] = secrets.flatMap { [$0.exposed, PercentEncoding.of($0.exposed)] }
        // A short secret can be a part of a long one.
        for secret in secrets.sorted(by: { $0.utf8.count > $1.utf8.count }) where !secret.isEmpty {
            text = text.replacing(secret, with: Secret.hidden)
        }
        let words = text.unicodeScalars.split { $0.value <= 0x20 || $0.value == 0x7F }
        let line = words.map { String(Substring($0)) }.joined(separator: " ")
        return line.count > 1024 ? line.prefix(1024) + "…" : line
    }

    private static func withoutUsers(_ bytes: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        var rest = bytes[...]
        while let byte = rest.popFirst() {
            result.append(byte)
            guard byte == UInt8(ascii: "/"), result.suffix(3).elementsEqual("://".utf8) else { continue }
            var authority = rest.prefix { $0 > 0x20 && !"/?#\"".utf8.contains($0) }
            // A password with `/`, `?` or `#` makes the URL invalid, but it is a secret all the same.
            if self.endsInPassword(authority) {
                authority = rest.prefix(authority.count + 256).prefix { $0 > 0x20 && $0 != UInt8(ascii: "\"") }
            }
            if let at = authority.lastIndex(of: UInt8(ascii: "@")) { rest = rest[(at + 1)...] }
        }
        return result
    }

    /// True if the text after the colon is no port.
    private static func endsInPassword(_ authority: ArraySlice<UInt8>) -> Bool {
        if authority.contains(UInt8(ascii: "@")) || authority.first == UInt8(ascii: "[") { return false }
        return authority.drop { $0 != UInt8(ascii: ":") }.dropFirst().contains { !(0x30...0x39).contains($0) }
    }

    private static func withoutValues(_ bytes: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        var rest = bytes[...]
        while let byte = rest.popFirst() {
            let isSecret = byte == UInt8(ascii: "=") && self.endsWithSecretName(result)
            result.append(byte)
            guard isSecret else { continue }
            let length = self.lengthOfValue(rest)
            if length > 0 { result += Secret.hidden.utf8 }
            rest = rest.dropFirst(length)
        }
        return result
    }

    private static func endsWithSecretName(_ bytes: [UInt8]) -> Bool {
        let length = bytes.reversed().prefix(64).prefix {
            (0x61...0x7A).contains($0 | 0x20) || (0x30...0x39).contains($0) || "_-".utf8.contains($0)
        }.count
        let name = String(decoding: bytes.suffix(length), as: UTF8.self).lowercased()
        // `-token-file=…` names a file.
        if name.hasSuffix("file") { return false }
        let isInQuery = bytes.dropLast(length).last.map { "?&".utf8.contains($0) } ?? false
        return self.secretWords.contains { name.contains($0) } || isInQuery && self.secretParameters.contains(name)
    }

    private static func lengthOfValue(_ rest: ArraySlice<UInt8>) -> Int {
        let quotes = "\"'".utf8
        if let quote = rest.first, quotes.contains(quote), let end = rest.dropFirst().firstIndex(of: quote) {
            return end + 1 - rest.startIndex
        }
        let value = rest.prefix { $0 > 0x20 && $0 != UInt8(ascii: "&") && !quotes.contains($0) }
        // In `GET URL: 200 OK`, the colon is not a part of the URL.
        return value.count - (value.last == UInt8(ascii: ":") ? 1 : 0)
    }
}
