/// Reads the values that Consul's annotations on Services and pods have in common.
public enum Annotation {
    public static let prefix: String = "consul.hashicorp.com/"
    public static let metaPrefix: String = "service-meta-"

    /// Takes the spellings of Go's `ParseBool`. Nil for any other text.
    public static func flag(_ text: String) -> Bool? {
        if ["1", "t", "T", "true", "True", "TRUE"].contains(text) { return true }
        return ["0", "f", "F", "false", "False", "FALSE"].contains(text) ? false : nil
    }

    /// Splits at commas, and drops white space around the items. `\,` is a comma within an item.
    public static func list(_ text: String) -> [String] {
        var items: [Substring] = []
        for piece in text.split(separator: ",", omittingEmptySubsequences: false) {
            if items.last?.last == "\\" {
                items[items.count - 1].removeLast()
                items[items.count - 1].append(contentsOf: ",\(piece)")
            } else {
                items.append(piece)
            }
        }
        return items.compactMap { item in
            var item: Substring = item.drop(while: \.isWhitespace)
            while item.last?.isWhitespace == true { item.removeLast() }
            return item.isEmpty ? nil : String(item)
        }
    }
}

extension ObjectMeta {
    /// From `service-tags`.
    public var serviceTags: [String] { Annotation.list(self.annotations["service-tags"] ?? "") }

    /// From `service-meta-KEY`. The keys are not checked.
    public var serviceMeta: [String: String] {
        var meta: [String: String] = [:]
        for name in self.annotations.keys.sorted() where name.hasPrefix(Annotation.metaPrefix) {
            meta[String(name.dropFirst(Annotation.metaPrefix.count))] = self.annotations[name]
        }
        return meta
    }
}
