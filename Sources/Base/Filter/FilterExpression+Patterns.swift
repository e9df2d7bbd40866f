import Pattern

extension FilterExpression {
    /// Parses a filter that anybody can send. All patterns together may be as large as a single one. The time for each
    /// row grows with their size, and `a{1000}` has a thousand instructions.
    public init(ofRequest text: String) throws(FilterError) {
        try self.init(text)
        let (size, limit) = (self.root.patternSize, Pattern.Limit.instructions)
        if size <= limit { return }
        throw .tooLarge("The patterns of a filter may have \(limit) instructions together, these have \(size)")
    }

    /// The instructions of all patterns.
    public var patternSize: Int { self.root.patternSize }
}

extension FilterNode {
    /// An invalid pattern counts nothing. The schema refuses it.
    fileprivate var patternSize: Int {
        switch self {
        case .all(let nodes), .any(let nodes): nodes.reduce(0) { $0 + $1.patternSize }
        case .not(let node): node.patternSize
        case .match(let match) where match.comparison == .matches || match.comparison == .notMatches:
            (try? Pattern(match.value))?.instructionCount ?? 0
        case .match: 0
        }
    }
}
