import ClusterAPI
import Units

extension Route {
    /// The parameters that narrow a request. A route that ignored one would show, change or delete more than the client means.
    public struct Conditions: OptionSet, Sendable {
        public let rawValue: UInt16
        public init(rawValue: UInt16) { self.rawValue = rawValue }

        public static var filter: Conditions { Conditions(rawValue: 1 << 0) }
        public static var nodeMeta: Conditions { Conditions(rawValue: 1 << 1) }
        public static var tag: Conditions { Conditions(rawValue: 1 << 2) }
        public static var passing: Conditions { Conditions(rawValue: 1 << 3) }
        public static var separator: Conditions { Conditions(rawValue: 1 << 4) }
        public static var cas: Conditions { Conditions(rawValue: 1 << 5) }
        /// `?acquire` and `?release`.
        public static var lock: Conditions { Conditions(rawValue: 1 << 6) }
        public static var dryRun: Conditions { Conditions(rawValue: 1 << 7) }
        /// The node answers itself, and its answer is right for every `?dc`. Consul's Go client adds the datacenter of its
        /// configuration to all requests, also to those that ask who the agent is.
        public static var anyDatacenter: Conditions { Conditions(rawValue: 1 << 8) }
        public static var ifIndex: Conditions { Conditions(rawValue: 1 << 9) }
    }

    /// The parameters with which single routes choose rows.
    public static let selectors: [String] = [
        "address", "after", "authmethod", "by", "connect", "destination", "id", "key", "kind", "limit", "name", "node",
        "policy", "prefix", "role", "segment", "service", "servicename", "since", "source", "until",
    ]

    /// False if the parameter narrows the request, and the handler would ignore it. Clients send empty ones for "not set".
    fileprivate func obeys(_ parameter: Query.Parameter, at datacenter: @autoclosure () -> String) -> Bool {
        let (name, value): (String, String) = (parameter.name, parameter.value)
        return switch name {
        // Most requests have only these.
        case "index", "wait", "stale", "cached", "consistent", "token", "raw", "recurse": true
        case "filter": value.isEmpty || self.takes.contains(.filter)
        case "node-meta": value.isEmpty || self.takes.contains(.nodeMeta)
        case "tag": value.isEmpty || self.takes.contains(.tag)
        case "separator", "seperator": value.isEmpty || self.takes.contains(.separator)
        case "cas": value.isEmpty || self.takes.contains(.cas)
        case "if-index": value.isEmpty || self.takes.contains(.ifIndex)
        case "acquire", "release": value.isEmpty || self.takes.contains(.lock)
        case "peer": value.isEmpty || self.traits.contains(.acceptsPeer)
        case "passing": self.takes.contains(.passing) || goBool(value) == false
        case "dry-run": self.takes.contains(.dryRun) || goBool(value) == false
        case "dry_run", "dryrun": false
        case "dc" where self.answeredBy == .thisNode || self.answeredBy == .serverOfAgent:
            value.isEmpty || self.takes.contains(.anyDatacenter) || equalsIgnoringCase(value.utf8, datacenter().utf8)
        case _ where Self.selectors.contains(name):
            value.isEmpty || self.selects.contains(name) || name == "connect" && goBool(value) == false
        default:
            !(name.utf8.contains { (UInt8(ascii: "A")...UInt8(ascii: "[")).contains($0) } && Self.isCondition(name))
        }
    }

    /// Handlers know these names only in lower case, and without the brackets of `filter[]`.
    private static func isCondition(_ name: String) -> Bool {
        let common: [String] = ["filter", "node-meta", "tag", "separator", "cas", "peer", "passing", "dry-run", "dc"]
        let rare: [String] = ["datacenter", "seperator", "acquire", "release", "if-index", "dry_run", "dryrun"]
        return (common + rare + Self.selectors).contains(String(name.prefix { $0 != "[" }).asciiLowercased)
    }
}

extension HTTPAPI {
    /// This comes before the plan, because a server of 0.6.0 or a Consul behind this node would ignore the parameter, too.
    func refuseIgnoredConditions(of request: APIRequest, _ route: Route) throws(APIError) {
        for parameter in request.query.parameters where !route.obeys(parameter, at: self.cluster.identity.datacenter) {
            guard parameter.name == "dc" else {
                throw APIError(400, "?\(parameter.name) is not supported by \(route.name): leave it out")
            }
            let own: String = self.cluster.identity.datacenter
            throw APIError(400, "?dc: \(route.name) works only in the agent's own datacenter, \(own)")
        }
        guard request.query.parameters.count > 1 else { return }
        if route.takes.contains(.separator), request.query.has("recurse"), !request.query.has("keys"),
            (request.query.all("separator") + request.query.all("seperator")).contains(where: { !$0.isEmpty })
        {
            throw APIError(400, "?separator is not supported with ?recurse alone: add ?keys, or leave it out")
        }
        if request.method.isRead { return }
        if Set(request.query.all("dc")).count > 1 { throw APIError(400, "?dc is given twice: name one datacenter") }
    }
}
