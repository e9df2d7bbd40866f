import Pattern

/// Sorts the matches of an API gateway's hosts, as the guide for gateways describes under "Order of rules".
struct RuleOrder {
    private struct Item {
        /// The position among the routes as they were given.
        var place: Int
        var origin: APIGateway.Origin
        var requests: RequestSet
        /// Consul sorts by these.
        var lengths: [Int]

        var demandsToken: Bool { self.origin.demandsToken }

        /// True if this one would admit requests without a token that Consul gives to the other.
        func undercuts(_ other: Item) -> Bool {
            other.demandsToken && !self.demandsToken && self.lengths.lexicographicallyPrecedes(other.lengths)
        }

        /// True if this one would admit requests without a token, and Consul does not prefer it to the other.
        func mustFollow(_ other: Item) -> Bool {
            other.demandsToken && !self.demandsToken && !other.lengths.lexicographicallyPrecedes(self.lengths)
        }
    }

    private var comparison = RequestComparison(steps: 10_000_000)
    /// Hosts often have the same routes.
    private var known: [[APIGateway.Origin]: [Int]] = [:]
    private let findsOverlaps: Bool
    private(set) var remarks: [RuleRemark] = []

    /// - Parameter findsOverlaps: true also looks for requests that miss a rule's JWT. The order does not depend on it.
    init(findsOverlaps: Bool = false) { self.findsOverlaps = findsOverlaps }

    mutating func sorted(_ routes: [APIGateway.Route]) -> [APIGateway.Route] {
        let origins: [APIGateway.Origin] = routes.map(\.origin)
        if let order = self.known[origins] { return order.map { routes[$0] } }
        let ranks: [[Int]] = routes.map(\.match.exactness)
        let ranked: [Int] = routes.indices.sorted {
            ranks[$0] == ranks[$1] ? $0 < $1 : ranks[$1].lexicographicallyPrecedes(ranks[$0])
        }
        var items: [Item] = []
        var paths: Set<RouteMatch.Path> = []
        for place in ranked {
            guard let requests = RequestSet(routes[place].match) else { return ranked.map { routes[$0] } }
            let item = Item(
                place: place, origin: origins[place], requests: self.comparison.withExample(requests),
                lengths: routes[place].match.lengths)
            let path: RouteMatch.Path = routes[place].match.path ?? .prefix("/")
            if item.requests.example == .impossible {
                self.note(.unused, item, RuleRemark.noPath)
                items.append(item)
            } else if case .regex = path {
                self.insert(item, into: &items)
            } else if paths.insert(path).inserted {
                // Earlier paths are exact or at least as long, so only the same one could cover it.
                items.append(item)
            } else {
                self.insert(item, into: &items)
            }
        }
        if self.findsOverlaps { self.noteOverlaps(items) }
        self.known[origins] = items.map(\.place)
        return items.map { routes[$0.place] }
    }

    private mutating func insert(_ item: Item, into items: inout [Item]) {
        let doubts: Int = self.comparison.doubts
        var end: Int = items.count
        if let wider = items.firstIndex(where: { self.comparison.covers($0.requests, item.requests) }) {
            if self.comparison.covers(item.requests, items[wider].requests) {
                self.note(.unused, item, "has no effect: it takes the same requests as", items[wider])
                return items.append(item)
            }
            end = wider
        }
        let cover: [Int] = self.comparison.cover(of: item.requests, among: items[..<end].lazy.map(\.requests))
        let wider: Int? = cover.first { !self.comparison.covers(item.requests, items[$0].requests) }
        // A guard does not count if its requests end earlier, as those of a route's copy for a second listener do.
        let earlier: ArraySlice<Item> = items[..<(wider ?? end)]
        let guarding: Item? = items[earlier.endIndex...].first { other in
            self.keepsBack(item, other) && !earlier.contains { self.comparison.covers($0.requests, other.requests) }
        }
        if let guarding {
            self.note(.unused, item, "has no effect: it demands no JWT, and so stays behind", guarding)
            return items.append(item)
        }
        if let wider {
            let last: Int = end
            end = wider
            for place in wider..<last where self.comparison.covers(item.requests, items[place].requests) {
                items.insert(items.remove(at: place), at: end)
                end += 1
            }
        } else if let first = cover.first {
            self.note(.unused, item, "has no effect: narrower matches take all its requests, such as", items[first])
        }
        if self.comparison.doubts > doubts {
            self.note(.unused, item, "may have no effect: the matches are too many or too intricate to compare")
            end = items[..<end].firstIndex { $0.undercuts(item) } ?? end
        }
        items.insert(item, at: end)
    }

    private mutating func keepsBack(_ item: Item, _ other: Item) -> Bool {
        guard item.mustFollow(other), !self.comparison.covers(item.requests, other.requests) else { return false }
        return self.comparison.covers(other.requests, item.requests)
            || self.comparison.overlaps(other.requests, item.requests)
    }

    /// A narrower rule without a token is an intended exception. One that only overlaps may be an oversight.
    private mutating func noteOverlaps(_ items: [Item]) {
        var comparison = RequestComparison(steps: 1_000_000)
        for (end, item) in items.enumerated() where item.demandsToken && comparison.steps > 0 {
            var guarded: [RequestSet] = []
            for other in items[..<end] {
                if other.demandsToken {
                    guarded.append(other.requests)
                } else if other.undercuts(item),
                    !comparison.covers(item.requests, other.requests),
                    comparison.overlaps(item.requests, other.requests, outside: guarded)
                {
                    self.note(.overlapped, item, "demands a JWT, but some of its requests need none at", other)
                    break
                }
            }
        }
    }

    private mutating func note(_ topic: RuleRemark.Topic, _ item: Item, _ text: String, _ other: Item? = nil) {
        let own: APIGateway.Origin = item.origin
        var text: String = "\(own.path) \(text)"
        if let origin = other?.origin {
            if origin.route == own.route, origin.rule == own.rule { return }
            text += " \(origin.path)"
            if origin.route != own.route { text += " of \(quote(origin.route))" }
        }
        self.remarks.append(RuleRemark(topic, .httpRoute, own.route, text))
    }
}

extension APIGateway {
    /// Where a match is written.
    struct Origin: Sendable, Hashable {
        var route: String
        var rule: Int
        /// Nil if the rule has only one.
        var match: Int?
        /// The listener may add one, and the order can depend on it.
        var demandsToken: Bool

        var path: String { "Rules[\(self.rule)]" + (self.match.map { ".Matches[\($0)]" } ?? "") }
    }
}

extension RouteMatch {
    fileprivate var exactness: [Int] {
        let path: [Int] =
            switch self.path {
            case .exact(let text): [3, text.utf8.count]
            case .prefix(let text): [2, text.utf8.count]
            case .regex(let text): [1, text.utf8.count]
            case nil: [2, 0]
            }
        return path + [self.methods.isEmpty ? 0 : 1, self.headers.count, self.parameters.count]
    }

    fileprivate var lengths: [Int] { [self.exactness[1], self.headers.count, self.parameters.count] }
}
