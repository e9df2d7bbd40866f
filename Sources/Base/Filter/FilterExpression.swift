import Pattern

/// A filter expression of Consul's API (see Consul's API documentation, "Filtering"). The grammar is that of go-bexpr
/// 0.1.2, which Consul uses since 1.8. A schema defines the meaning of the selectors.
public struct FilterExpression: Sendable {
    /// The limits for an expression.
    public enum Limit {
        /// The length in UTF-8 bytes.
        public static let length = 8 * 1024
        /// The depth of nested parentheses.
        public static let nesting = 100
        /// The number of patterns in `matches` and `not matches`. Each is compiled to its own program.
        public static let patterns = 32
    }

    let root: FilterNode

    public init(_ text: String) throws(FilterError) {
        guard text.utf8.count <= Limit.length else {
            throw .tooLarge("A filter expression may have \(Limit.length) bytes, this one has \(text.utf8.count)")
        }
        var parser = FilterParser(text)
        let root = try parser.parse()
        guard parser.patterns <= Limit.patterns else {
            throw .tooLarge("A filter expression may match \(Limit.patterns) patterns, this one has \(parser.patterns)")
        }
        self.root = root
    }

    /// The selectors of all comparisons. `"x" in a` counts as `a.x`, because it asks for this key if `a` is a map.
    public var selectors: [[String]] { self.root.selectors }
}

indirect enum FilterNode: Sendable {
    case all([FilterNode])
    case any([FilterNode])
    case not(FilterNode)
    case match(FilterMatch)

    var selectors: [[String]] {
        switch self {
        case .all(let nodes), .any(let nodes): nodes.flatMap(\.selectors)
        case .not(let node): node.selectors
        case .match(let match):
            [match.selector + (match.comparison == .isIn || match.comparison == .notIn ? [match.value] : [])]
        }
    }
}

/// One comparison.
public struct FilterMatch: Sendable {
    enum Operator: String, Sendable {
        // The raw values are the names in error messages.
        case equal = "Equal"
        case notEqual = "Not Equal"
        case isIn = "In"
        case notIn = "Not In"
        case isEmpty = "Is Empty"
        case isNotEmpty = "Is Not Empty"
        case matches = "Matches"
        case notMatches = "Not Matches"
    }

    var selector: [String]
    var comparison: Operator
    /// "" when the operator has no value.
    var value: String
    var meter: WorkMeter?

    /// The format of a selector in error messages.
    static func name(_ selector: some Sequence<String>) -> String { goQuoted(selector.joined(separator: ".")) }
}
