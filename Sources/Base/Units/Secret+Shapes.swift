// People write a secret where the name of its file belongs. The error must not repeat it.
extension Secret {
    private typealias Bytes = ArraySlice<UInt8>

    /// The beginnings of join tokens, JWTs, and the tokens of Vault.
    private static let marks: [[UInt8]] = [
        "serai-agent-", "serai-server-", "serai-datacenter-", "serai-peering-", "eyJ", "hvs.", "hvb.",
    ]
    .map { Array($0.utf8) }

    /// The path for an error. A UUID alone is probably an ACL token.
    public static func shown(path: String) -> String {
        let groups: [Substring] = path.split(separator: "-", omittingEmptySubsequences: false)
        let isUUID: Bool =
            groups.map(\.utf8.count) == [8, 4, 4, 4, 12] && groups.joined().utf8.allSatisfy { hexDigit($0) != nil }
        return isUUID || self.hidingShapes(in: path) != path ? "<hidden: a secret in place of a path>" : path
    }

    /// Hides what is a secret by its form: join tokens, `cluster.key`, private keys in PEM, JWTs, and tokens of Vault.
    public static func hidingShapes(in text: String) -> String {
        var (result, rest): ([UInt8], Bytes) = ([], Array(text.utf8)[...])
        while let byte = rest.first {
            let isWordStart: Bool = result.last.map { !self.isInWord($0) } ?? true
            if let length = self.lengthOfKey(at: rest) ?? (isWordStart ? self.lengthOfToken(at: rest) : nil) {
                result += self.hidden.utf8
                rest = rest.dropFirst(length)
            } else {
                result.append(byte)
                rest = rest.dropFirst()
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// The alphabet of Base64 for URLs, and the dot.
    private static func isInWord(_ byte: UInt8) -> Bool {
        (0x61...0x7A).contains(byte | 0x20) || (0x30...0x39).contains(byte) || "-_.".utf8.contains(byte)
    }

    private static func lengthOfToken(at rest: Bytes) -> Int? {
        guard self.marks.contains(where: { rest.starts(with: $0) }) else { return nil }
        let word: Bytes = rest.prefix(while: self.isInWord)
        // `serai-server-1.example.com` is a host. The random part of a token is long, and has capitals.
        let isRandom: Bool = word.split(separator: UInt8(ascii: ".")).dropFirst().contains { part in
            part.count >= 20 && part.contains { (0x41...0x5A).contains($0) }
        }
        return isRandom ? word.count : nil
    }

    /// A key may be cut short. It then reaches to the end of the text.
    private static func lengthOfKey(at rest: Bytes) -> Int? {
        if rest.starts(with: "secret: ".utf8) {
            let digits: Int = rest.dropFirst(8).prefix { hexDigit($0) != nil }.count
            return digits >= 32 ? 8 + digits : nil
        }
        guard rest.starts(with: "PRIVATE KEY-----".utf8) else { return nil }
        let body: Bytes = rest.dropFirst(16).prefix { $0 != UInt8(ascii: "-") }
        let isKey: Bool = body.split { $0 <= 0x20 }.first.map { $0.count >= 40 } ?? false
        return isKey ? 16 + body.count : nil
    }
}
