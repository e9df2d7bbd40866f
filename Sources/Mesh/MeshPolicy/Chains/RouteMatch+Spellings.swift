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

    /// The requests that the rewrite of another rule turns into those of this match, although they lack a slash. With `/api` to `/`,
    /// `/apiadmin` and `/api/admin` both become `/admin`.
    /// - Parameter prefixes: those that are rewritten.
    public func withoutSlash(after prefixes: Set<String>) -> [RouteMatch] {
        let (text, make): (String, (String) -> Path)
        switch self.path {
        case .exact(let path): (text, make) = (path, Path.exact)
        case .prefix(let path): (text, make) = (path, Path.prefix)
        case nil, .regex: return []
        }
        return text.indices.dropLast().filter { text[$0] == "/" && prefixes.contains(String(text[..<$0])) }.map {
            var joined: String = text
            joined.remove(at: $0)
            var match: RouteMatch = self
            match.path = make(joined)
            return match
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
