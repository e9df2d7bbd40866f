/// A regular expression that is matched in linear time. The syntax is that of Go's `regexp` package (see RE2's "Syntax" page),
/// without Unicode scripts such as `\p{Greek}`. General categories such as `\pL` are supported. The pattern runs as a simulated
/// NFA without backtracking, so the time of a search is limited by the length of the program times the length of the text.
public struct Pattern: Sendable {
    /// The limits for a pattern.
    public enum Limit {
        /// The length of a pattern in UTF-8 bytes.
        public static let length = 64 * 1024
        public static let instructions = 10_000
        /// The depth of nested groups, and of nested repetitions.
        public static let nesting = 200
        public static let groups = 200
        /// The largest count in `{n,m}`, and the largest product of nested counts.
        public static let repeatCount = 1000
    }

    public let text: String
    /// The names of the capturing groups, in the order of their opening parentheses; nil for a group without a name.
    public let groupNames: [String?]
    let program: Program

    public init(_ text: String) throws(PatternError) {
        guard text.utf8.count <= Limit.length else {
            throw PatternError(code: .large, fragment: "\(text.prefix(16))…", offset: 0)
        }
        var parser = PatternParser(text)
        let node = try parser.parse()
        var compiler = PatternCompiler()
        do throws(PatternCompiler.TooLarge) {
            self.program = try compiler.compile(node, groups: parser.groupNames.count)
        } catch {
            throw PatternError(code: .large, fragment: text, offset: 0)
        }
        self.text = text
        self.groupNames = parser.groupNames
    }

    /// True when a part of `text` matches.
    public func matches(in text: String, meter: WorkMeter? = nil) -> Bool {
        var search = Search(self.program)
        return search.finds(in: text, meter: meter)
    }

    /// The leftmost match with its groups. If several matches begin there, the result is the one that Perl prefers.
    public func firstMatch(in text: String) -> Match? {
        var search = CapturingSearch(self.program)
        guard let slots = search.find(in: text) else { return nil }
        return Match(ranges: slots, names: self.groupNames)
    }

    /// The number of instructions that a search evaluates.
    public func steps(in text: String) -> Int {
        var search = Search(self.program)
        _ = search.finds(in: text)
        return search.steps
    }

    public var instructionCount: Int { self.program.instructions.count }
}

extension Pattern {
    public struct Match: Sendable {
        public let range: Range<String.Index>
        /// The ranges of the capturing groups; group 1 has position 0. Nil for a group that did not take part.
        public let groups: [Range<String.Index>?]
        private let names: [String?]

        init?(ranges: [String.Index?], names: [String?]) {
            guard ranges.count >= 2, let start = ranges[0], let end = ranges[1] else { return nil }
            self.range = start..<end
            self.groups = (1..<max(ranges.count / 2, 1)).map { group in
                guard let start = ranges[2 * group], let end = ranges[2 * group + 1] else { return nil }
                return start..<end
            }
            self.names = names
        }

        /// The range of the first group with this name; nil when there is no such group or it did not take part.
        public subscript(name: String) -> Range<String.Index>? {
            self.names.firstIndex(of: name).flatMap { self.groups[$0] }
        }
    }
}
