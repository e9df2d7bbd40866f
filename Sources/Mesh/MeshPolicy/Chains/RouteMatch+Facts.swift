import Units

// Envoy's rules for choosing a route, which differ from those of its access control.

extension RouteMatch {
    /// Whether Envoy takes a route with this match for the request. A match that Envoy would refuse takes none.
    public func fits(_ request: RequestFacts) -> Bool {
        self.pathFits(request)
            && (self.methods.isEmpty || self.methods.contains(request.method))
            && self.headers.allSatisfy { $0.fits(header: request) }
            && self.parameters.allSatisfy { $0.inQuery.fits(parameter: request.firstParameter($0.name)) }
    }

    fileprivate func pathFits(_ request: RequestFacts) -> Bool {
        let test: TextTest?
        switch self.path {
        case nil: return true
        case .exact(let text): test = .exact(text, ignoresCase: self.ignoresCase)
        case .prefix(let text): test = .prefix(text, ignoresCase: self.ignoresCase)
        // Envoy never ignores the case of expressions.
        case .regex(let text): test = Expression(text).map { .expression($0) }
        }
        return test?.fits(request.pathAlone) ?? false
    }
}

extension RouteMatch.Test {
    /// Envoy tests a parameter as it was sent. So an exact value takes each way to encode its special characters.
    public var inQuery: Self {
        guard case .exact(let text) = self.value, PercentEncoding.of(text) != text else { return self }
        let spellings: [String] = text.unicodeScalars.map { scalar in
            let (plain, encoded): (String, String) = (
                quotedExpression(String(scalar)), PercentEncoding.of(String(scalar))
            )
            guard encoded.hasPrefix("%") else { return plain }
            let inEitherCase: String = encoded.map { $0.isLetter ? "[\($0.uppercased())\($0.lowercased())]" : "\($0)" }
                .joined()
            return "(?:\(plain)|\(inEitherCase)\(scalar == " " ? #"|\+"# : ""))"
        }
        return Self(name: self.name, value: .regex(spellings.joined()))
    }

    /// Routes see the lines of a header joined by commas.
    fileprivate func fits(header request: RequestFacts) -> Bool {
        let lines = request.header(self.name)
        if lines.isEmpty { return self.isInverted && self.value == .present }
        return self.fits(lines.joined(separator: ",")) != self.isInverted
    }

    /// Tests of parameters are never inverted.
    fileprivate func fits(parameter value: String?) -> Bool {
        value.map { self.fits($0) } ?? false
    }

    private func fits(_ value: String) -> Bool {
        switch self.value {
        case .present: true
        case .exact(let text): TextTest.exact(text).fits(value)
        case .prefix(let text): TextTest.prefix(text).fits(value)
        case .suffix(let text): TextTest.suffix(text).fits(value)
        case .regex(let text): Expression(text).map { TextTest.expression($0).fits(value) } ?? false
        case .expression(let expression): TextTest.expression(expression).fits(value)
        }
    }
}

extension RequestFacts {
    /// Without the query.
    fileprivate var pathAlone: String { String(self.path.prefix { $0 != "?" && $0 != "#" }) }

    /// The first value of a query parameter, still encoded. Nil if the request doesn't have it.
    fileprivate func firstParameter(_ name: String) -> String? {
        let query = self.path.drop { $0 != "?" }.dropFirst().prefix { $0 != "#" }
        for pair in query.split(separator: "&") {
            let mark = pair.firstIndex(of: "=") ?? pair.endIndex
            if pair[..<mark].utf8.elementsEqual(name.utf8) { return String(pair[mark...].dropFirst()) }
        }
        return nil
    }
}

// MARK: - What the next node gets

extension RouteAction {
    /// The request after the route has changed it.
    /// - Parameter match: the one that took the request.
    public func apply(to request: RequestFacts, takenBy match: RouteMatch) -> RequestFacts {
        var request = request
        if !self.prefixRewrite.isEmpty,
            let rewrite = match.rewrites(to: self.prefixRewrite).first(where: { $0.match.pathFits(request) })
        {
            let length =
                switch rewrite.match.path {
                case .exact(let text), .prefix(let text): text.utf8.count
                case .regex: request.pathAlone.utf8.count
                case nil: 1
                }
            request.path = rewrite.replacement + String(decoding: request.path.utf8.dropFirst(length), as: UTF8.self)
        }
        return self.requestHeaders.apply(to: request)
    }
}

extension HeaderChanges {
    /// Removes headers first. Variables in values, such as `%HOSTNAME%`, stay as written.
    public func apply(to request: RequestFacts) -> RequestFacts {
        let replaced = Set((self.remove + self.set.keys).map(RequestFacts.canonical))
        let kept = request.headers.filter { !replaced.contains($0.key) }.sorted { $0.key < $1.key }
        let lines = kept.flatMap { name, values in values.map { (name: name, value: $0) } }
        let added = self.set.sorted { $0.key < $1.key } + self.add.sorted { $0.key < $1.key }
        var changed = RequestFacts(
            method: request.method, path: request.path, headers: lines + added.map { (name: $0.key, value: $0.value) })
        changed.tokens = request.tokens
        return changed
    }
}
