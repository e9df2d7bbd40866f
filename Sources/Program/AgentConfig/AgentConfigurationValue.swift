import HCL

/// A value in a configuration file. Fields of objects have no order, so nothing may depend on it.
public enum ConfigurationValue: Sendable, Equatable {
    case null
    case bool(Bool)
    case integer(Int64)
    case number(Double)
    case text(String)
    case list([ConfigurationValue])
    case object([String: ConfigurationValue])

    /// Compact JSON with sorted keys, so that equal values have equal text.
    public var json: String { self.placed.json }

    /// Returns this value with `over` merged into it: objects are merged by key, lists are appended, and all other
    /// values are replaced.
    func merged(with over: ConfigurationValue) -> ConfigurationValue {
        switch (self, over) {
        case (.object(let below), .object(let above)):
            .object(below.merging(above) { $0.merged(with: $1) })
        case (.list(let below), .list(let above)):
            .list(below + above)
        default:
            over
        }
    }

    /// Returns a tree that contains only `leaf`, at the dotted `path`.
    static func nested(_ path: String, _ leaf: ConfigurationValue) -> ConfigurationValue {
        path.split(separator: ".").reversed().reduce(leaf) { .object([String($1): $0]) }
    }

    /// The same value in HCL's type, which has positions. It is for values that don't come from a file.
    var placed: HCLValue {
        switch self {
        case .null: HCLValue(.null)
        case .bool(let flag): HCLValue(.bool(flag))
        case .integer(let number): HCLValue(.integer(number))
        case .number(let number): HCLValue(.number(number))
        case .text(let text): HCLValue(.text(text))
        case .list(let items): HCLValue(.list(items.map(\.placed)))
        case .object(let fields):
            // Sorted, so that the same error is always reported first if there are several.
            HCLValue(.object(fields.sorted { $0.key < $1.key }.map { HCLField($0.key, $0.value.placed) }))
        }
    }

    /// Returns the value at a dotted path. Nil when a part of the path is missing.
    func value(at path: String) -> ConfigurationValue? {
        var current = self
        for step in path.split(separator: ".") {
            guard case .object(let fields) = current, let next = fields[String(step)] else { return nil }
            current = next
        }
        return current
    }
}
