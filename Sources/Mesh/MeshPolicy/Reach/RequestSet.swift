import Pattern
import Units

/// The requests that a match of a gateway, a router or a permission takes.
struct RequestSet {
    /// A test of a header or a query parameter.
    struct Condition: Equatable {
        /// The name of a parameter begins with `?`.
        var name: String
        /// Nil for any value.
        var test: TextTest?
        var isInverted: Bool = false
    }

    var path: TextTest = .prefix("/")
    /// Empty for all.
    var methods: [String]
    var conditions: [Condition] = []
    /// One of its paths. It settles most comparisons without a search.
    var example: Pattern.Example = .unknown

    /// Nil if an expression is unreadable.
    init?(_ match: RouteMatch) {
        self.methods = match.methods
        switch match.path {
        case nil: break
        case .exact(let text): self.path = .exact(text, ignoresCase: match.ignoresCase)
        case .prefix(let text): self.path = .prefix(text, ignoresCase: match.ignoresCase)
        case .regex(let text):
            guard let expression = Expression(text) else { return nil }
            self.path = .expression(expression)
        }
        let names: [String] =
            match.headers.map { RequestFacts.canonical($0.name) } + match.parameters.map { "?\($0.name)" }
        for (name, test) in zip(names, match.headers + match.parameters) {
            var condition = Condition(name: name, isInverted: test.isInverted)
            switch test.value {
            case .present: break
            case .exact(let text): condition.test = .exact(text)
            case .prefix(let text): condition.test = .prefix(text)
            case .suffix(let text): condition.test = .suffix(text)
            case .regex(let text):
                guard let expression = Expression(text) else { return nil }
                condition.test = .expression(expression)
            case .expression(let expression): condition.test = .expression(expression)
            }
            self.conditions.append(condition)
        }
    }

    /// The requests as they are written, without other spellings. Nil if an expression is unreadable.
    init?(_ permission: Permission) {
        self.methods = permission.http.methods
        guard let path = permission.http.path.asWritten else { return nil }
        if case .path(let test) = path { self.path = test }
        for header in permission.http.headers {
            guard let written = header.written else { return nil }
            var condition = Condition(name: RequestFacts.canonical(header.name), isInverted: header.isInverted)
            if case .header(_, let test) = written {
                condition.test = test
                if permission.action == .allow { self.conditions.append(Condition(name: condition.name)) }
            }
            self.conditions.append(condition)
        }
    }
}

/// Compares sets of requests with a bounded amount of work. A statement that it can't prove counts as false.
struct RequestComparison {
    private static let anyPath: [Pattern] = [try? Pattern("/[^?# ]*")].compactMap { $0 }
    /// So one intricate expression leaves work for the others. A usual search takes a few thousand steps.
    private static let stepsPerSearch: Int = 200_000

    private(set) var steps: Int
    /// How often the steps were not enough.
    private(set) var doubts: Int = 0
    /// The results of searches, by the texts of their patterns.
    private var known: [[[String]]: Pattern.Example] = [:]

    init(steps: Int) { self.steps = steps }

    mutating func withExample(_ set: RequestSet) -> RequestSet {
        var set: RequestSet = set
        switch set.path {
        case .exact(let text, _), .prefix(let text, _): set.example = text.contains("?") ? .impossible : .found(text)
        case .suffix, .contains, .expression: set.example = self.search([set.path], outside: [])
        }
        return set
    }

    /// True if `outer` takes every request of `inner`.
    mutating func covers(_ outer: RequestSet, _ inner: RequestSet) -> Bool {
        self.takesExample(outer, of: inner) && self.coversBesidesPath(outer, inner)
            && (outer.path == .prefix("/") || self.includes(outer.path, inner.path, isPath: true))
    }

    /// The positions of the sets whose paths together take every request of `inner`. Empty if they leave some.
    mutating func cover(of inner: RequestSet, among others: some Sequence<RequestSet>) -> [Int] {
        guard case .expression = inner.path, self.steps > 0 else { return [] }
        let sets: [RequestSet] = Array(others)
        guard sets.contains(where: { self.takesExample($0, of: inner) && self.coversBesidesPath($0, inner) })
        else { return [] }
        let places: [Int] = sets.indices.filter {
            self.coversBesidesPath(sets[$0], inner) && self.overlaps(sets[$0], inner)
        }
        return self.search([inner.path], outside: places.map { sets[$0].path }) == .impossible ? places : []
    }

    /// True if both have a method and a path in common, and `others` don't have that path.
    mutating func overlaps(_ first: RequestSet, _ second: RequestSet, outside others: [RequestSet] = []) -> Bool {
        guard first.methods.isEmpty || second.methods.isEmpty || !Set(first.methods).isDisjoint(with: second.methods),
            case .found = self.search([first.path, second.path], outside: others.map(\.path))
        else { return false }
        return true
    }

    private mutating func takesExample(_ outer: RequestSet, of inner: RequestSet) -> Bool {
        if outer.path == .prefix("/") { return true }
        guard case .found(let path) = inner.example else { return self.spend(1) }
        return self.fits(path, outer.path)
    }

    private mutating func coversBesidesPath(_ outer: RequestSet, _ inner: RequestSet) -> Bool {
        if !outer.methods.isEmpty, inner.methods.isEmpty || !Set(inner.methods).isSubset(of: outer.methods) {
            return false
        }
        return outer.conditions.allSatisfy { wide in
            self.spend(1 + inner.conditions.count) && inner.conditions.contains { self.follows(wide, from: $0) }
        }
    }

    private mutating func follows(_ wide: RequestSet.Condition, from narrow: RequestSet.Condition) -> Bool {
        if wide == narrow { return true }
        guard wide.name == narrow.name, !wide.isInverted, !narrow.isInverted else { return false }
        guard let test = wide.test else { return true }
        return self.includes(test, narrow.test ?? .prefix(""), isPath: false)
    }

    private mutating func includes(_ outer: TextTest, _ inner: TextTest, isPath: Bool) -> Bool {
        switch (outer, inner) {
        case (_, .exact(let text, false)), (.prefix, .prefix(let text, false)): return self.fits(text, outer)
        default: return outer == inner || self.search([inner], outside: [outer], isPath: isPath) == .impossible
        }
    }

    private mutating func fits(_ text: String, _ test: TextTest) -> Bool {
        var size: Int = 1
        if case .expression(let expression) = test { size = expression.pattern.instructionCount }
        return self.spend(4 + text.utf8.count * size / 64) && test.fits(text)
    }

    private mutating func spend(_ count: Int) -> Bool {
        self.steps -= count
        if self.steps <= 0 { self.doubts += 1 }
        return self.steps > 0
    }

    private mutating func search(_ wanted: [TextTest], outside: [TextTest], isPath: Bool = true) -> Pattern.Example {
        guard self.spend(100 * (wanted.count + outside.count)) else { return .unknown }
        let own: [Pattern] = wanted.compactMap(\.pattern)
        let patterns: [[Pattern]] = [own + (isPath ? Self.anyPath : []), outside.compactMap(\.pattern)]
        let key: [[String]] = patterns.map { $0.map(\.text) }
        var example: Pattern.Example = .unknown
        if own.count == wanted.count {
            var left: Int = Self.stepsPerSearch
            example = self.known[key] ?? Pattern.example(of: patterns[0], outside: patterns[1], budget: &left)
            self.known[key] = example
            self.steps -= Self.stepsPerSearch - left
        }
        if example == .unknown { self.doubts += 1 }
        return example
    }
}

extension TextTest {
    /// For the whole text. Nil if it is too long.
    fileprivate var pattern: Pattern? {
        func make(_ start: String, _ text: String, _ end: String, _ ignoresCase: Bool) -> Pattern? {
            try? Pattern("\(ignoresCase ? "(?i)" : "")\(start)\(quotedExpression(text))\(end)")
        }
        return switch self {
        case .exact(let text, let ignoresCase): make("", text, "", ignoresCase)
        case .prefix(let text, let ignoresCase): make("", text, ".*", ignoresCase)
        case .suffix(let text, let ignoresCase): make(".*", text, "", ignoresCase)
        case .contains(let text, let ignoresCase): make(".*", text, ".*", ignoresCase)
        case .expression(let expression): expression.pattern
        }
    }
}
