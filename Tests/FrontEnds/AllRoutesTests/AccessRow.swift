import APIFixtures
import AccessPolicy
import Units

/// The rights that a route needs. The rows are written by hand, from Consul's documentation and the answers of a real
/// Consul, so that tests also find a route that asks for the wrong right.
struct AccessRow: Sendable {
    /// What callers get who lack one of the rights.
    enum Refusal: Sendable {
        /// Status 403, with the right that is missing.
        case named
        /// An answer without this text, which all others get.
        case hides(String)
        /// An answer that begins with this text.
        case says(String)
    }

    /// As in `docs/reference/compatibility.tsv`.
    var route: String
    /// A request that succeeds. `$query` stands for the id of the query in `AccessWorld`, and so on.
    var target: String
    var body: String
    /// Callers need all of these.
    var needs: [AccessQuestion]
    var refusal: Refusal
    /// The beginning of the answer for callers who have the rights. Nil for anything but status 403: some routes need
    /// more than this test has.
    var answer: String?
    /// The beginning of the answer for a token that does not exist. Nil if the route does not look at the token.
    var stranger: String?
    /// False for answers that never end.
    var ends: Bool

    /// - Parameters:
    ///   - needs: such as `key:read web`, separated by commas.
    ///   - target: the path after `/v1/`. Without one, it is the route's, with `web` for the star.
    init(
        _ route: String, _ needs: String, _ target: String? = nil, _ body: String = "{}", lacking: Refusal = .named,
        answer: String? = "200", stranger: String? = "403 ACL not found", ends: Bool = true
    ) {
        let path = String(route.split(separator: " ").last ?? "")
        self.route = route
        self.target = target.map { "/v1/" + $0 } ?? path.replacing("*", with: "web")
        self.body = body
        self.needs = needs.split(separator: ",").compactMap { AccessQuestion($0) }
        (self.refusal, self.answer, self.stranger, self.ends) = (lacking, answer, stranger, ends)
    }

    /// A route that does not look at the token.
    static func open(_ route: String, answer: String? = "200") -> AccessRow {
        AccessRow(route, "", answer: answer, stranger: nil)
    }
}

extension AccessRow {
    /// Rules for just the rights that the row needs.
    var rules: String {
        self.needs.map { need in
            // The block for a service's intentions also decides about the service.
            let isSeen = need.resource == .intention && self.needs.contains(.init(.read, .service, need.scope))
            return isSeen ? need.rule.replacing("\"deny\"", with: "\"read\"") : need.rule
        }.joined(separator: "\n")
    }
}

extension AccessQuestion {
    /// Reads `key:read web` or `acl:read`.
    fileprivate init?(_ text: Substring) {
        let words = text.split(separator: " ")
        let parts = (words.first ?? "").split(separator: ":").map(String.init)
        guard parts.count == 2, let resource = AccessResource(name: parts[0]), let action = AccessAction(name: parts[1])
        else { return nil }
        self.init(action, resource, words.count > 1 ? .named(ByteKey(String(words[1]))) : .single)
    }

    /// The rule that gives this right and no other.
    var rule: String {
        let level = self.action.name
        guard case .named(let name) = self.scope else { return "\(self.resource.name) = \"\(level)\"" }
        return self.resource == .intention
            ? "service \"\(name)\" {\n policy = \"deny\"\n intentions = \"\(level)\"\n}"
            : "\(self.resource.name) \"\(name)\" { policy = \"\(level)\" }"
    }

    /// Rules for everything except this right.
    var rulesWithout: String {
        let below = self.action == .write ? "read" : "deny"
        var rules = AccessResource.allCases.filter { $0 != .intention }.map { resource in
            if resource == self.resource, resource.isSingle { return "\(resource.name) = \"\(below)\"" }
            return resource.isSingle
                ? "\(resource.name) = \"write\""
                : "\(resource.name)_prefix \"\" {\n policy = \"write\""
                    + (resource == .service ? "\n intentions = \"write\"" : "") + "\n}"
        }
        if case .named(let name) = self.scope {
            rules.append(
                self.resource == .intention
                    ? "service \"\(name)\" {\n policy = \"write\"\n intentions = \"\(below)\"\n}"
                    : "\(self.resource.name) \"\(name)\" { policy = \"\(below)\" }")
        }
        return rules.joined(separator: "\n")
    }
}
