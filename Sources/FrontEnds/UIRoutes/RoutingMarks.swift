import MeshPolicy
import Registry
import Units

/// What kinds of routing a name has, for lists.
struct RoutingMarks: Sendable {
    var name: String
    /// Some of `routes`, `split`, `subsets`, `redirect` and `failover`, in this order.
    var words: [String] = []
    /// The kind of its entry, if it is a gateway.
    var gateway = ""

    static let kinds: [ConfigEntry.Kind] = [
        .serviceRouter, .serviceSplitter, .serviceResolver, .terminatingGateway, .apiGateway, .ingressGateway,
    ]

    /// Entries are stored as canonical JSON, so none must be parsed. Quotes within texts are escaped, and don't fit these.
    private static let signs: [(kind: ConfigEntry.Kind, word: String, bytes: [UInt8])] = [
        (.serviceRouter, "routes", Array(#""Routes":[{"#.utf8)),
        (.serviceSplitter, "split", Array(#""Splits":[{"#.utf8)),
        (.serviceResolver, "subsets", Array(#""Subsets":{""#.utf8)),
        (.serviceResolver, "redirect", Array(#""Redirect":{""#.utf8)),
        (.serviceResolver, "failover", Array(#""Failover":{""#.utf8)),
    ]

    var isEmpty: Bool { self.words.isEmpty && self.gateway.isEmpty }

    /// Call it in the order of `kinds`.
    fileprivate mutating func add(_ document: Document, _ kind: ConfigEntry.Kind) {
        let signs = Self.signs.filter { $0.kind == kind }
        if signs.isEmpty { self.gateway = kind.rawValue }
        self.words += signs.filter { document.body.contains($0.bytes) }.map(\.word)
    }
}

extension Registry {
    /// By the names in lower case. A resolver that only sets timeouts or a load balancer is no routing.
    var routingMarks: [String: RoutingMarks] {
        var found: [String: RoutingMarks] = [:]
        for kind in RoutingMarks.kinds {
            for document in self.documents(kind.rawValue).value {
                found[document.name, default: RoutingMarks(name: document.name)].add(document, kind)
            }
        }
        return found.filter { !$0.value.isEmpty }
    }

    func routingMarks(of name: String) -> RoutingMarks {
        var marks = RoutingMarks(name: name)
        for kind in RoutingMarks.kinds {
            let document = self.document(kind.rawValue, namedExactly: ConfigEntry.documentName(name)).value
            if let document { marks.add(document, kind) }
        }
        return marks
    }
}
