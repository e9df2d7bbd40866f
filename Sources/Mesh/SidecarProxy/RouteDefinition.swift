import MeshPolicy

/// A route as `/v1/discovery-chain/…` shows it.
public struct RouteDefinition: Decodable, Sendable {
    public struct Match: Decodable, Sendable { public var HTTP: HTTPMatch? }

    public struct HTTPMatch: Decodable, Sendable {
        var PathExact: String?
        var PathPrefix: String?
        var PathRegex: String?
        var CaseInsensitive: Bool?
        var Header: [Test]?
        var QueryParam: [Test]?
        var Methods: [String]?
    }

    struct Test: Decodable, Sendable {
        var Name: String
        var Present: Bool?
        var Exact: String?
        var Prefix: String?
        var Suffix: String?
        var Regex: String?
        var Invert: Bool?
    }

    public struct Destination: Decodable, Sendable {
        public struct Headers: Decodable, Sendable {
            var Add: [String: String]?
            var Set: [String: String]?
            var Remove: [String]?
        }

        public var PrefixRewrite: String?
        public var RequestHeaders: Headers?
    }

    public var Match: Match?
    public var Destination: Destination?
}

extension RouteDefinition {
    public var match: RouteMatch {
        var match = RouteMatch()
        guard let http = self.Match?.HTTP else { return match }
        if let text = http.PathExact, !text.isEmpty {
            match.path = .exact(text)
        } else if let text = http.PathPrefix, !text.isEmpty {
            match.path = .prefix(text)
        } else if let text = http.PathRegex, !text.isEmpty {
            match.path = .regex(text)
        }
        match.ignoresCase = http.CaseInsensitive ?? false
        match.headers = (http.Header ?? []).map(\.test)
        match.parameters = (http.QueryParam ?? []).map(\.test)
        match.methods = http.Methods ?? []
        return match
    }

    /// Only the parts that change a request.
    public var action: RouteAction {
        var action = RouteAction()
        action.prefixRewrite = self.Destination?.PrefixRewrite ?? ""
        if let headers = self.Destination?.RequestHeaders { action.requestHeaders = headers.changes }
        return action
    }
}

extension RouteDefinition.Test {
    fileprivate var test: RouteMatch.Test {
        let texts: [(String?, (String) -> RouteMatch.Test.Value)] = [
            (self.Exact, { .exact($0) }), (self.Prefix, { .prefix($0) }), (self.Suffix, { .suffix($0) }),
            (self.Regex, { .regex($0) }),
        ]
        let value = texts.lazy.compactMap { text, make in text.flatMap { $0.isEmpty ? nil : make($0) } }.first
        return RouteMatch.Test(name: self.Name, value: value ?? .present, isInverted: self.Invert ?? false)
    }
}

extension RouteDefinition.Destination.Headers {
    public var changes: HeaderChanges {
        var changes = HeaderChanges()
        changes.add = self.Add ?? [:]
        changes.set = self.Set ?? [:]
        changes.remove = self.Remove ?? []
        return changes
    }
}
