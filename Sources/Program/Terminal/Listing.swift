/// Helpers for all commands that list something. With `-format json` they request `?pretty` and print the response unchanged.
public enum Listing {
    public static func query(_ api: APIOptions, _ query: [(String, String?)]) -> [(String, String?)] {
        api.format == .json ? query + [("pretty", nil)] : query
    }

    /// Converts `k=v` pairs to the API's query parameter `node-meta=k:v`.
    public static func meta(_ pairs: [String]) throws -> [(String, String?)] {
        try pairs.map { text in
            let (key, value) = try self.pair(text, flag: "node-meta")
            return ("node-meta", "\(key):\(value)")
        }
    }

    /// Splits `key=value` into its two sides.
    public static func pair(_ text: String, flag: String) throws -> (String, String) {
        guard let sign = text.firstIndex(of: "=") else {
            throw CommandFailure(
                "invalid value \"\(text)\" for flag -\(flag): Missing \"=\" value in argument: \(text)")
        }
        return (String(text[..<sign]), String(text[text.index(after: sign)...]))
    }

    public static func pairs(_ map: [String: String]?) -> String {
        (map ?? [:]).sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined(separator: ", ")
    }
}
