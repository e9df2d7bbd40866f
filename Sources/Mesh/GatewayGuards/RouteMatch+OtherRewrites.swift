import MeshPolicy

extension RouteMatch {
    /// The requests that the rewrite of another rule turns into those of this match. With `/api` to `/`, the requests `/api/admin`,
    /// `/apiadmin` and `/api//x/admin` all become spellings of `/admin`. A rewrite that leads right to the path is left alone: it was meant.
    /// - Parameter own: the rewrites of this match's rule, one for each of its services. Empty stands for none.
    public func reached(through other: RouteMatch, rewrites: [String], own: [String]) -> [RouteMatch] {
        rewrites.flatMap { (new: String) -> [RouteMatch] in
            own.flatMap { self.reached(through: other, rewrittenTo: new, own: $0) }
        }
    }

    private func reached(through other: RouteMatch, rewrittenTo replacement: String, own: String) -> [RouteMatch] {
        let (text, make): (String, (String) -> PathMatch)
        switch self.path {
        case .exact(let path): (text, make) = (own.isEmpty ? path : own, PathMatch.exact)
        case .prefix(let path): (text, make) = (own.isEmpty ? path : own, PathMatch.prefix)
        case nil, .regex: return []
        }
        guard !replacement.isEmpty, case .prefix(let prefix) = other.path ?? .prefix("/") else { return [] }
        let folder: String = replacement.hasSuffix("/") ? replacement : replacement + "/"
        let rest: String = .init(text.dropFirst(folder.count))
        var both: RouteMatch = self
        (both.headers, both.parameters) = (self.headers + other.headers, self.parameters + other.parameters)
        if !other.methods.isEmpty {
            both.methods = other.methods.filter { self.methods.isEmpty || self.methods.contains($0) }
        }
        guard text.hasPrefix(folder), !rest.isEmpty, other.methods.isEmpty || !both.methods.isEmpty else { return [] }
        let start: String = quotedExpression(prefix.hasSuffix("/") ? String(prefix.dropLast()) : prefix)
        var expressions: [String] = ["\(start)(?:\(make("/" + rest).spelled?.text ?? ".*"))"]
        if replacement.hasSuffix("/"), !prefix.hasSuffix("/") {
            expressions.append(make(prefix + rest).spelled?.text ?? start + ".*")
        }
        return expressions.map { (expression: String) -> RouteMatch in
            both.path = .regex(expression)
            return both
        }
    }
}
