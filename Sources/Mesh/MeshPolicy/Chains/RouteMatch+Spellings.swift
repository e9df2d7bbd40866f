// A gateway chooses a rule by the path as it was sent, and a service may read that path as one of another rule.

extension RouteMatch {
    /// The requests with dot segments that Envoy does not resolve, such as `/public/..%2Fadmin`.
    public static var hiddenDots: RouteMatch {
        var match = RouteMatch()
        match.path = .regex(EquivalentSpellings.hiddenDots)
        return match
    }

    public var takesAllPaths: Bool { (self.path ?? .prefix("/")) == .prefix("/") }

    /// This match for each spelling of its path.
    public var inAnySpelling: RouteMatch {
        var match: RouteMatch = self
        match.path = .regex(self.pathMatch.spelled?.text ?? Self.unclearSlashes)
        return match
    }

    /// Those of its requests that may not match as a service reads them.
    public var unclear: [RouteMatch] { self.pathMatch.unclearForms.map(self.narrowed) }

    public var withHiddenDots: RouteMatch { self.narrowed(to: EquivalentSpellings.hiddenDotsInTarget) }

    /// The requests that are a spelling of this match only after the rewrite of another rule. With `/api` to `/`, `/apiadmin` becomes
    /// `/admin`, as `/api/admin` does. And `/api//x/admin` becomes `//x/admin`, whose first segment some servers take for a host.
    /// - Parameter prefixes: those that are rewritten to a folder.
    public func inAnySpelling(afterRewriteOf prefixes: Set<String>) -> [RouteMatch] {
        let (text, make): (String, (String) -> PathMatch)
        switch self.path {
        case .exact(let path): (text, make) = (path, PathMatch.exact)
        case .prefix(let path): (text, make) = (path, PathMatch.prefix)
        case nil, .regex: return []
        }
        return text.indices.dropLast().filter { text[$0] == "/" }.flatMap { (slash: String.Index) -> [RouteMatch] in
            let (start, rest): (String, String) = (String(text[..<slash]), String(text[slash...]))
            var expressions: [String] = []
            if prefixes.contains(start) {
                expressions.append(make(start + rest.dropFirst()).spelled?.text ?? Self.unclearSlashes)
            }
            if !start.isEmpty, !prefixes.isDisjoint(with: [start, start + "/"]) {
                expressions.append("\(quotedExpression(start))(?:\(make(rest).spelled?.text ?? Self.unclearSlashes))")
            }
            return expressions.map { (expression: String) -> RouteMatch in
                var match: RouteMatch = self
                match.path = .regex(expression)
                return match
            }
        }
    }

    private func narrowed(to target: Expression?) -> RouteMatch {
        var match: RouteMatch = self
        match.headers.append(Test(name: ":path", value: .regex(target?.text ?? ".*")))
        return match
    }

    private static var unclearSlashes: String { EquivalentSpellings.unclearSlashes?.text ?? ".*" }

    private var pathMatch: PathMatch {
        switch self.path {
        case nil: .any
        case .exact(let text): .exact(text)
        case .prefix(let text): .prefix(text)
        case .regex(let text): .regex(text)
        }
    }
}

extension TokenRequirement {
    /// For each route, the other tokens with which later routes lead to one of its services. Nil stands for no token.
    public static func rivals(of tokens: [TokenRequirement?], leadingTo services: [[ServiceIdentity]])
        -> [Set<TokenRequirement?>]
    {
        var byService: [ServiceIdentity: Set<TokenRequirement?>] = [:]
        return zip(tokens, services).reversed().map { (token, reached) -> Set<TokenRequirement?> in
            defer { for service in reached { byService[service, default: []].insert(token) } }
            return Set(reached.flatMap { byService[$0] ?? [] }).subtracting([token])
        }.reversed()
    }
}
