extension RouteMatch {
    /// A route of Envoy, which replaces the bytes that its match took.
    public struct Rewrite: Sendable, Equatable {
        public var match: RouteMatch
        /// Empty for no change.
        public var replacement: String
    }

    /// Leaves out requests in which the rewrite would make a segment of dots. With `/docs` to `/public/`, the request
    /// `/docs../secret` would become `/public/../secret`. And `/docs./admin` would pass the rule for `/docs/admin`.
    public func confined(to replacement: String) -> RouteMatch {
        guard case .prefix(let prefix)? = self.path, !prefix.hasSuffix("/"), replacement.hasSuffix("/") else {
            return self
        }
        var match: RouteMatch = self
        let start: String = "(?\(self.ignoresCase ? "i" : ""):\(quotedExpression(prefix)))"
        let dots: Expression? = Expression { start + EquivalentSpellings.leadingDots($0) }
        // The prefix may be too long for an expression.
        let escape: Test.Value = dots.map { .expression($0) } ?? .prefix(prefix + ".")
        match.headers.append(Test(name: ":path", value: escape, isInverted: true))
        return match
    }

    /// The routes that replace the matched beginning of a path, in order. Together they take the requests of this match.
    ///
    /// Exactly one slash stays between the new beginning and the next segment. With a single route, `/v1` to `/` would turn
    /// `/v1/cart` into `//cart`, and `/v1/` to `/v2` would turn it into `/v2cart`.
    public func rewrites(to replacement: String) -> [Rewrite] {
        let whole = Rewrite(match: self, replacement: replacement)
        // After a question mark, the rest of the path becomes a part of the query.
        guard case .prefix(let prefix) = self.path ?? .prefix("/"), !replacement.isEmpty, !replacement.contains("?"),
            prefix.hasSuffix("/") != replacement.hasSuffix("/")
        else { return [whole] }
        var narrower = whole
        if replacement.hasSuffix("/") {
            narrower.match.path = .prefix(prefix + "/")
            return [narrower, whole]
        }
        narrower.match.path = .exact(prefix)
        return [narrower, Rewrite(match: self, replacement: replacement + "/")]
    }
}
