indirect enum PatternNode: Sendable {
    case empty
    case scalar(UInt32)
    case any
    case anyButNewline
    case oneOf(ScalarClass)
    case assertion(Assertion)
    /// `index` starts at 1.
    case group(PatternNode, index: Int)
    case sequence([PatternNode])
    case alternatives([PatternNode])
    /// `most` is nil when there is no upper limit.
    case repetition(PatternNode, least: Int, most: Int?, isGreedy: Bool)

    /// True if the node has no instruction. A sequence never contains such nodes.
    var isNothing: Bool {
        switch self {
        case .empty: true
        case .repetition(let inner, _, let most, _): most == 0 || inner.isNothing
        case .scalar, .any, .anyButNewline, .oneOf, .assertion, .group, .sequence, .alternatives: false
        }
    }
}

enum Assertion: Sendable {
    case textStart, textEnd, lineStart, lineEnd, wordBoundary, noWordBoundary

    /// Evaluates the assertion between two scalars of the text. Nil means the beginning or the end of the text.
    func holds(_ before: Unicode.Scalar?, _ after: Unicode.Scalar?) -> Bool {
        switch self {
        case .textStart: before == nil
        case .textEnd: after == nil
        case .lineStart: before == nil || before == "\n"
        case .lineEnd: after == nil || after == "\n"
        case .wordBoundary: isWord(before) != isWord(after)
        case .noWordBoundary: isWord(before) == isWord(after)
        }
    }
}

/// As in RE2, only ASCII letters, digits and `_` are word characters.
private func isWord(_ scalar: Unicode.Scalar?) -> Bool {
    guard let scalar else { return false }
    return wordRanges.contains { $0.contains(scalar.value) }
}
