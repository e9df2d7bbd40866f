import HCL
import Pattern
import Registry

/// A note for operators about a rule of a gateway, a route of a router, or a permission.
public struct RuleRemark: Sendable, Hashable, Codable {
    public enum Topic: String, Sendable, Codable {
        /// It never applies.
        case unused
        /// Only servers of 0.6.0 send it, and it is not shown.
        case changed
        /// Some of its requests go to a rule without a JWT. Consul would prefer this one.
        case overlapped
    }

    public var topic: Topic
    /// Of the config entry.
    public var kind: String
    public var name: String
    /// Begins with the path of the rule.
    public var text: String

    static let noPath: String = "has no effect: no path matches. A path begins with '/', and has no query"

    init(_ topic: Topic, _ kind: ConfigEntry.Kind, _ name: String, _ text: String) {
        self.topic = topic
        self.kind = kind.rawValue
        self.name = name
        self.text = text
    }
}

extension Registry {
    /// About all stored entries, each remark once. An entry of a service has at most 32 of each topic.
    public var ruleRemarks: [RuleRemark] {
        var all: [RuleRemark] = []
        for kind in [ConfigEntry.Kind.serviceIntentions, .serviceRouter, .httpRoute] {
            for document in self.documents(kind.rawValue).value {
                guard let entry = ConfigEntry(document) else { continue }
                let own: [RuleRemark] = DecodedDocuments.value(of: [document]) { entry.ruleRemarks }
                all += own
            }
        }
        for gateway in self.documents(ConfigEntry.Kind.apiGateway.rawValue).value {
            let routes: [Document] = Array(
                self.documents(ConfigEntry.Kind.httpRoute.rawValue, mentioning: [gateway.name]).value)
            let own: [RuleRemark] = DecodedDocuments.value(of: [gateway] + routes) { () -> [RuleRemark] in
                var order = RuleOrder(findsOverlaps: true)
                _ = self.apiGateway(gateway.name, &order)
                return order.remarks
            }
            all += own
        }
        var seen: Set<RuleRemark> = []
        return all.filter { seen.insert($0).inserted }
    }
}

extension ConfigEntry {
    fileprivate var ruleRemarks: [RuleRemark] {
        (self.unusedRules + self.droppedZeros).prefix(32).map {
            RuleRemark(.unused, self.kind, self.name, $0)
        }
    }

    /// A sentence for each rule that gets no request, whatever other entries say.
    var unusedRules: [String] {
        if self.kind == .httpRoute {
            var order = RuleOrder()
            _ = order.sorted(HTTPRoute(self).matches(at: nil))
            return order.remarks.filter { $0.topic == .unused }.map(\.text)
        }
        var comparison = RequestComparison(steps: 500_000)
        var found: [String] = []
        var earlier: [RequestSet] = []
        for (place, route) in RouterEntry(self.fields).routes.enumerated() {
            guard comparison.steps > 0, let requests = RequestSet(route.match) else { break }
            if let why = comparison.whyUnused(requests, after: earlier, in: "Routes") {
                found.append("Routes[\(place)] \(why)")
            }
            earlier.append(requests)
        }
        for (source, permissions) in self.permissionsBySource {
            earlier = []
            for (place, permission) in permissions.enumerated() {
                guard comparison.steps > 0, let requests = RequestSet(permission) else { break }
                if let why = comparison.whyUnused(requests, after: earlier, in: "Permissions") {
                    found.append("Permissions[\(place)] of \(source) \(why)")
                }
                earlier.append(requests)
                // All spellings of an expression are too many to compare.
                if case .regex = permission.http.path { continue }
                if permission.action == .deny, place + 1 < permissions.count, let all = permission.http.path.spelled {
                    earlier[place].path = .expression(all)
                }
            }
        }
        return found
    }

    private var permissionsBySource: [(String, [Permission])] {
        self.fields.list("Sources").filter { $0.has("Permissions") }.map { source in
            let name: String = IntentionSource(name: source.text("Name"), peer: source.peer).text
            return (quote(name), source.list("Permissions").map { Permission($0) })
        }
    }

    /// Releases up to 0.5.0 kept these zeros only for the API's responses.
    private var droppedZeros: [String] {
        guard let patch else { return [] }
        let written = EntryFields(self.content.patched(by: patch, as: .object(self.kind.shape)))
        let known: Set<String> = Set(self.fields.decisiveZeros)
        return written.decisiveZeros.filter { !known.contains($0) }.map {
            "\($0) has no effect until the entry is written again"
        }
    }
}

extension EntryFields {
    /// The zeros of a router or an `http-route` that differ from a missing value.
    fileprivate var decisiveZeros: [String] {
        var found: [String] = []
        for (place, route) in self.list("Routes").enumerated() where route.object("Destination").hasZeroRetries {
            found.append("NumRetries = 0 in Routes[\(place)]")
        }
        for (place, rule) in self.list("Rules").enumerated() {
            if rule.list("Services").weights.contains(0) { found.append("Weight = 0 in Rules[\(place)]") }
        }
        return found
    }

    /// True if `NumRetries` is 0 although some responses ask for a retry.
    var hasZeroRetries: Bool {
        self.integerOrZero("NumRetries") == 0
            && !(self.texts("RetryOn").isEmpty && self.integers("RetryOnStatusCodes").isEmpty)
    }
}

extension RequestComparison {
    /// Nil if the rule gets some requests.
    fileprivate mutating func whyUnused(_ rule: RequestSet, after earlier: [RequestSet], in list: String) -> String? {
        let rule: RequestSet = self.withExample(rule)
        if rule.example == .impossible { return RuleRemark.noPath }
        if let place = earlier.firstIndex(where: { self.covers($0, rule) }) {
            return "has no effect: \(list)[\(place)] takes all its requests"
        }
        return self.cover(of: rule, among: earlier).first.map {
            "has no effect: \(list)[\($0)] and others take all its requests"
        }
    }
}
