/// Far rows come from a place: a linked datacenter under its name, or a peer as `NAME.peer`. No datacenter has a dot in its name.
public enum Place {
    private static let suffix: String = ".peer"

    public static func of(peer name: String) -> String { name + Self.suffix }

    /// Nil for a datacenter.
    public static func peer(of place: String?) -> String? {
        guard let place, place.utf8.reversed().starts(with: Self.suffix.utf8.reversed()) else { return nil }
        return String(decoding: place.utf8.dropLast(Self.suffix.utf8.count), as: UTF8.self)
    }

    /// One DNS label in lower case.
    public static func isPeerName(_ text: String) -> Bool {
        (1...63).contains(text.utf8.count) && text.first != "-" && text.last != "-"
            && text.utf8.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789-".utf8.contains)
    }
}
