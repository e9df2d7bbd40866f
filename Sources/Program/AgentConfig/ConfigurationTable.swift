/// Generates the tables of configuration keys in `docs/reference/configuration.md`. A test compares that page with them.
public enum ConfigurationTable {
    /// The generated parts of the page by name. Each is between `<!-- NAME -->` and `<!-- end -->`.
    public static var parts: [(name: String, text: String)] {
        [
            (
                "used",
                ConfigurationKeys.sections.map { "### \($0.title)\n\n" + self.used($0.keys) }.joined(separator: "\n\n")
            ),
            ("service", self.used(ConfigurationKeys.service, showsReload: false)),
            ("check", self.used(ConfigurationKeys.check, showsReload: false)),
            ("watch", self.used(ConfigurationKeys.watch, showsReload: false)),
            ("old", self.old), ("ignored", self.reasons(.ignored)), ("refused", self.reasons(.refused)),
            ("flags", self.flags),
        ]
    }

    private static func used(_ keys: [ConfigurationKey], showsReload: Bool = true) -> String {
        var rows = [
            showsReload ? ["key", "type", "default", "reload", "meaning"] : ["key", "type", "default", "meaning"]
        ]
        rows.append(rows[0].map { _ in "---" })
        for key in keys where key.support == .used || key.support == .live {
            let reload = key.support == .live ? "yes" : ""
            rows.append(
                ["`\(key.path)`", self.words(key.shape), key.standard] + (showsReload ? [reload] : []) + [key.about])
        }
        return self.table(rows)
    }

    private static func words(_ shape: ConfigurationShape) -> String {
        switch shape {
        case .flag: "boolean"
        case .count, .number: "number"
        case .text: "string"
        case .duration: "duration"
        case .texts: "list of strings"
        case .textMap: "map of strings"
        case .textsMap: "map of lists"
        case .block: "block"
        case .blocks: "blocks"
        case .map: "map of blocks"
        case .any: "any"
        }
    }

    /// Puts all keys with the same reason into one row, in the order of their first key.
    private static func reasons(_ support: ConfigurationKey.Support) -> String {
        var order: [String] = []
        var keys: [String: [String]] = [:]
        for key in ConfigurationKeys.all where key.support == support {
            if keys[key.about] == nil { order.append(key.about) }
            let names = key.names.isEmpty ? "" : " { " + key.names.map { "`\($0)`" }.joined(separator: ", ") + " }"
            keys[key.about, default: []].append("`\(key.path)`\(names)")
        }
        var rows = [["keys", "reason"], ["---", "---"]]
        for why in order { rows.append([keys[why, default: []].joined(separator: ", "), why]) }
        return self.table(rows)
    }

    private static var old: String {
        self.table(
            [["old key", "use instead"], ["---", "---"]]
                + ConfigurationKeys.old.map { ["`\($0.path)`", "`\($0.newer)`\($0.note)"] })
    }

    private static var flags: String {
        var rows = [["flag", "key", "meaning"], ["---", "---", "---"]]
        for flag in AgentFlags.all {
            rows.append(["`-\(flag.name)`", flag.key.isEmpty ? "" : "`\(flag.key)`", flag.help])
        }
        return self.table(rows)
    }

    private static func table(_ rows: [[String]]) -> String {
        rows.map { "| " + $0.joined(separator: " | ") + " |" }.joined(separator: "\n")
    }
}
