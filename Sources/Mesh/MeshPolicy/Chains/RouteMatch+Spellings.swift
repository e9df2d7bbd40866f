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
