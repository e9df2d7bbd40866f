import Pattern

/// The fields of a type of row, by their names in selectors. An expression is checked once against the schema. The
/// resulting filter reads only the fields that the expression uses.
public struct FilterSchema<Row: Sendable>: Sendable {
    private let fields: [String: FilterField<Row>]

    public init(_ fields: [String: FilterField<Row>]) { self.fields = fields }

    public func filter(_ expression: FilterExpression, meter: WorkMeter? = nil) throws(FilterError) -> RowFilter<Row> {
        let test: @Sendable (Row) -> Bool = try self.test(expression.root, meter)
        guard let meter else { return RowFilter(test: test) }
        return RowFilter { meter(1) && test($0) }
    }

    /// Makes the filter for an expression that gives rights. A comparison with something that the row lacks is neither
    /// true nor false, and so is its negation. A row is admitted only if the expression is true without such
    /// comparisons.
    /// - Parameter has: false if the row lacks what the selector names.
    public func filter(
        _ expression: FilterExpression, comparingOnly has: @escaping @Sendable (Row, _ selector: [String]) -> Bool
    ) throws(FilterError) -> RowFilter<Row> {
        RowFilter(test: try self.test(expression.root, isSurely: true, has))
    }

    private func test(
        _ node: FilterNode, isSurely wanted: Bool, _ has: @escaping @Sendable (Row, [String]) -> Bool
    ) throws(FilterError) -> @Sendable (Row) -> Bool {
        switch node {
        case .match(let match):
            let test = try self.test(match, at: 0)
            return { has($0, match.selector) && test($0) == wanted }
        case .not(let inner): return try self.test(inner, isSurely: !wanted, has)
        case .all(let nodes), .any(let nodes):
            let tests = try nodes.map { node throws(FilterError) in try self.test(node, isSurely: wanted, has) }
            // `and` is true if all parts are, and false if one is. For `or` it is the other way round.
            let needsAll = if case .all = node { wanted } else { !wanted }
            return { row in needsAll ? tests.allSatisfy { $0(row) } : tests.contains { $0(row) } }
        }
    }

    private func test(_ node: FilterNode, _ meter: WorkMeter?) throws(FilterError) -> @Sendable (Row) -> Bool {
        switch node {
        case .match(var match):
            match.meter = meter
            return try self.test(match, at: 0)
        case .not(let inner):
            let test = try self.test(inner, meter)
            return { !test($0) }
        case .all(let nodes):
            let tests = try self.tests(nodes, meter)
            return { row in tests.allSatisfy { $0(row) } }
        case .any(let nodes):
            let tests = try self.tests(nodes, meter)
            return { row in tests.contains { $0(row) } }
        }
    }

    private func tests(_ nodes: [FilterNode], _ meter: WorkMeter?) throws(FilterError) -> [@Sendable (Row) -> Bool] {
        var tests: [@Sendable (Row) -> Bool] = []
        for node in nodes { tests.append(try self.test(node, meter)) }
        return tests
    }

    func test(_ match: FilterMatch, at depth: Int) throws(FilterError) -> @Sendable (Row) -> Bool {
        guard depth < match.selector.count else { throw match.wrongOperator }
        guard let field = self.fields[match.selector[depth]] else { throw match.unknown(depth) }
        let test: @Sendable (Row) -> Bool = try field.test(match, depth + 1)
        guard let meter = match.meter else { return test }
        return { meter(8) && test($0) }
    }
}

/// An expression that was checked against a schema.
public struct RowFilter<Row: Sendable>: Sendable {
    let test: @Sendable (Row) -> Bool

    public func admits(_ row: Row) -> Bool { self.test(row) }
}

/// One field of a row. A list of objects matches when one of its elements matches. A missing map key or object is not
/// equal to anything, contains nothing and is empty.
public struct FilterField<Row: Sendable>: Sendable {
    /// `depth` is the number of selector parts that led to this field.
    let test: @Sendable (_ match: FilterMatch, _ depth: Int) throws(FilterError) -> @Sendable (Row) -> Bool

    public static func string(_ value: @escaping @Sendable (Row) -> String) -> Self {
        Self { match, depth throws(FilterError) in
            let test = try match.stringTest(depth)
            return { test(value($0)) }
        }
    }

    public static func integer(_ value: @escaping @Sendable (Row) -> Int64) -> Self {
        Self { match, depth throws(FilterError) in
            let wanted = try match.equality(depth) { text throws(NumberProblem) in try goInteger(text) }
            let isEqual = match.comparison == .equal
            return { (value($0) == wanted) == isEqual }
        }
    }

    public static func number(_ value: @escaping @Sendable (Row) -> Double) -> Self {
        Self { match, depth throws(FilterError) in
            let wanted = try match.equality(depth) { text throws(NumberProblem) in
                guard let number = Double(text) else { throw NumberProblem("ParseFloat", text, "invalid syntax") }
                return number
            }
            let isEqual = match.comparison == .equal
            return { (value($0) == wanted) == isEqual }
        }
    }

    public static func boolean(_ value: @escaping @Sendable (Row) -> Bool) -> Self {
        Self { match, depth throws(FilterError) in
            let wanted = try match.equality(depth) { text throws(NumberProblem) in try goBoolean(text) }
            let isEqual = match.comparison == .equal
            return { (value($0) == wanted) == isEqual }
        }
    }

    public static func strings(_ values: @escaping @Sendable (Row) -> [String]) -> Self {
        Self { match, depth throws(FilterError) in
            try match.end(depth)
            let wanted = match.value
            return try match.containerTest(
                isEmpty: { values($0).isEmpty },
                holds: { [meter = match.meter] row in
                    values(row).contains {
                        meter?(2 + min($0.utf8.count, wanted.utf8.count)) != false && same($0, wanted)
                    }
                })
        }
    }

    /// A map of strings. Only the requested key is looked up.
    public static func map(
        _ value: @escaping @Sendable (Row, String) -> String?, isEmpty: @escaping @Sendable (Row) -> Bool
    ) -> Self {
        Self { match, depth throws(FilterError) in
            guard depth < match.selector.count else {
                let key = match.value
                return try match.containerTest(isEmpty: isEmpty, holds: { value($0, key) != nil })
            }
            let key = match.selector[depth]
            let test = try match.stringTest(depth + 1)
            let ifMissing = match.holdsForMissing
            return { row in value(row, key).map(test) ?? ifMissing }
        }
    }

    /// A map of lists of strings. A missing list is like an empty one.
    public static func listMap(
        _ values: @escaping @Sendable (Row, String) -> [String]?, isEmpty: @escaping @Sendable (Row) -> Bool
    ) -> Self {
        Self { match, depth throws(FilterError) in
            guard depth < match.selector.count else {
                let key = match.value
                return try match.containerTest(isEmpty: isEmpty, holds: { values($0, key) != nil })
            }
            let key = match.selector[depth]
            return try FilterField.strings { values($0, key) ?? [] }.test(match, depth + 1)
        }
    }

    /// An object with its own fields; nil when a row does not have it.
    public static func object<Part: Sendable>(
        _ part: @escaping @Sendable (Row) -> Part?, _ schema: FilterSchema<Part>
    ) -> Self {
        Self { match, depth throws(FilterError) in
            let test = try schema.test(match, at: depth)
            let ifMissing = match.holdsForMissing
            return { row in part(row).map(test) ?? ifMissing }
        }
    }

    public static func objects<Part: Sendable>(
        _ parts: @escaping @Sendable (Row) -> [Part], _ schema: FilterSchema<Part>
    ) -> Self {
        Self { match, depth throws(FilterError) in
            guard depth < match.selector.count else {
                return try match.emptinessTest { parts($0).isEmpty }
            }
            let test = try schema.test(match, at: depth)
            return { row in parts(row).contains(where: test) }
        }
    }

    /// A map of objects, such as tagged addresses.
    public static func objectMap<Part: Sendable>(
        _ part: @escaping @Sendable (Row, String) -> Part?, isEmpty: @escaping @Sendable (Row) -> Bool,
        _ schema: FilterSchema<Part>
    ) -> Self {
        Self { match, depth throws(FilterError) in
            guard depth < match.selector.count else {
                let key = match.value
                return try match.containerTest(isEmpty: isEmpty, holds: { part($0, key) != nil })
            }
            let key = match.selector[depth]
            let test = try schema.test(match, at: depth + 1)
            let ifMissing = match.holdsForMissing
            return { row in part(row, key).map(test) ?? ifMissing }
        }
    }
}
