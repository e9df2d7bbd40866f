import Cryptography
import MeshPolicy

/// The history of the callers that may hold TCP connections to one service, or streams such as WebSockets.
///
/// Envoy checks a connection or a request only at its start, and can't close those of one caller. It closes all of a filter chain when
/// that chain changes. So the rules are a resource of their own, and the chain has only a mark. The mark stays while the rules only
/// allow more.
public struct ConnectionGate: Sendable, Equatable, Codable {
    public private(set) var mark: String = ""
    /// True if callers that no intention names may do anything.
    private(set) var allowsOthers: Bool = false
    /// The callers for which the opposite holds.
    private(set) var exceptions: Set<String> = []
    /// The steps that decide on a request, by source or `*`. Nil if requests are not read.
    private var requests: [String: [String]]?
    /// What each step that allows admits. Nil if requests are not read.
    private var scopes: [String: PermissionScope]?

    /// - Parameters:
    ///   - last: nil if it is not known.
    ///   - origin: stands in for a history that is not known. It must be new whenever one was forgotten, because an Envoy may still
    ///     have connections that were allowed under an earlier mark.
    public init(
        _ rules: DestinationRules, readsRequests: Bool = false, after last: ConnectionGate?, origin: String = ""
    ) {
        // Intentions after the one for `*` have no effect.
        let named: ArraySlice<Intention> = rules.intentions.prefix { $0.source != Intention.anyone }
        let others: Intention.Rule = rules.intentions.dropFirst(named.count).first?.rule ?? .action(rules.fallback)
        if readsRequests {
            var scopes: [String: PermissionScope] = ["+": PermissionScope()]
            var requests: [String: [String]] = [Intention.anyone: rules.steps(of: others, &scopes)]
            for intention in named { requests[intention.source] = rules.steps(of: intention.rule, &scopes) }
            (self.requests, self.scopes) = (requests, scopes)
        } else {
            let isAllowed = { (rule: Intention.Rule) -> Bool in rule == .action(.allow) && rules.token == nil }
            self.allowsOthers = isAllowed(others)
            self.exceptions = Set(named.filter { isAllowed($0.rule) != isAllowed(others) }.map(\.source))
        }
        if let last, self.allowsAll(of: last) {
            self.mark = last.mark
        } else {
            let steps: String = self.requests.map { "\($0.sorted { $0.key < $1.key })" } ?? ""
            self.mark = digest("\(last?.mark ?? origin) \(self.allowsOthers) \(self.exceptions.sorted())\(steps)")
        }
    }

    private func allowsAll(of other: ConnectionGate) -> Bool {
        if let new = self.requests, let old = other.requests {
            return Set(old.keys).union(new.keys).allSatisfy { source in
                let steps: [String] = new[source] ?? new[Intention.anyone] ?? []
                return steps.admitsAll(of: old[source] ?? old[Intention.anyone] ?? []) { now, was in
                    guard let wide = self.scopes?[now], let narrow = other.scopes?[was] else { return false }
                    return wide.includes(narrow)
                }
            }
        }
        return switch (other.allowsOthers, self.allowsOthers) {
        case (false, false): other.exceptions.isSubset(of: self.exceptions)
        case (false, true): other.exceptions.isDisjoint(with: self.exceptions)
        case (true, true): self.exceptions.isSubset(of: other.exceptions)
        case (true, false): false
        }
    }
}

private func digest(_ text: String) -> String {
    SHA256.hash(Array(text.utf8)).bytes.prefix(8).map { String($0, radix: 16) }.joined()
}

extension DestinationRules {
    /// The first step that matches a request decides. `+` allows and `-` denies, and the digest of the condition follows.
    fileprivate func steps(of rule: Intention.Rule, _ scopes: inout [String: PermissionScope]) -> [String] {
        let first: [String] = self.token.map { ["-" + digest("\($0)")] } ?? []
        guard case .permissions(let permissions) = rule else { return rule == .action(.allow) ? first + ["+"] : [] }
        let steps: [String] = permissions.flatMap { permission -> [String] in
            let condition: String = digest("\(permission)")
            if permission.action == .deny { return ["-" + condition] }
            scopes["+" + condition] = PermissionScope(permission)
            return permission.token == nil ? ["+" + condition] : ["+" + condition, "-" + condition]
        }
        return first + steps + (self.fallback == .allow ? ["+"] : [])
    }
}

extension [String] {
    /// True if each step that allowed is still there or is included in another, and no further deny stands before that.
    fileprivate func admitsAll(of old: [String], includes: (String, String) -> Bool) -> Bool {
        self == old
            || old.indices.filter { old[$0].hasPrefix("+") }.allSatisfy { place in
                guard let now = self.firstIndex(where: { includes($0, old[place]) }) else { return false }
                return Set(self[..<now].filter { $0.hasPrefix("-") }).isSubset(of: old[..<place])
            }
    }
}

/// The gates of all proxies. They outlive a proxy's streams and this process, as its connections do.
struct GateHistory: Sendable {
    /// The gates by proxy and service.
    var all: [String: [String: ConnectionGate]] = [:]
    /// This number changes whenever a gate is forgotten.
    var origin: UInt64

    /// Gives the snapshot its marks. Returns whether the proxy's gates have changed.
    /// - Parameter last: the proxy's snapshot before this one.
    mutating func mark(_ snapshot: inout ProxySnapshot, of id: String, after last: ProxySnapshot?) -> Bool {
        if let last, last.entrances == snapshot.entrances {
            snapshot.gateMarks = last.gateMarks
            return false
        }
        let old: [String: ConnectionGate] = self.all[id] ?? [:]
        let gates: [String: ConnectionGate] = snapshot.gates(after: old, origin: String(self.origin))
        snapshot.gateMarks = gates.mapValues(\.mark)
        if gates == old { return false }
        if old.keys.contains(where: { gates[$0] == nil }) { self.origin &+= 1 }
        self.all[id] = gates
        return true
    }

    mutating func forget(_ id: String) {
        if self.all.removeValue(forKey: id) != nil { self.origin &+= 1 }
    }
}

/// The way of a mesh's or a peer's callers to one service.
struct Entrance: Equatable {
    /// The service, or the server name for a peer.
    var name: String
    var rules: DestinationRules
    var peer: PeerBundle?
    var readsRequests: Bool

    /// - Parameter export: nil for the callers of our own mesh.
    init(to service: String, _ rules: DestinationRules, for export: ProxySnapshot.Export?, readsRequests: Bool) {
        (self.name, self.rules, self.peer) = (export?.serverName ?? service, export?.rules ?? rules, export?.peer)
        self.readsRequests = readsRequests
    }

    /// An HTTP service with named ports has two gates.
    var gate: String { self.readsRequests ? Self.requestsPrefix + self.name : self.name }

    static let requestsPrefix: String = "requests:"
}

extension ProxySnapshot {
    /// All at which this proxy checks intentions. The subsets of a service repeat its entrances.
    var entrances: [Entrance] {
        func all(to service: String, _ rules: DestinationRules, _ spoken: ServiceProtocol) -> [Entrance] {
            ([nil] + self.exports.filter { $0.service == service }).map {
                Entrance(to: service, rules, for: $0, readsRequests: spoken.isHTTP)
            }
        }
        switch self.role {
        case .sidecar(let rules):
            let ports = Entrance(to: self.identity.service, rules, for: nil, readsRequests: false)
            return all(to: self.identity.service, rules, self.spokenProtocol)
                + (self.registration.localPorts.isEmpty ? [] : [ports])
        case .terminating(let services):
            return services.flatMap { all(to: $0.identity.service, $0.rules, $0.cluster.protocol) }
        case .ingress, .api, .mesh: return []
        }
    }

    /// The gates by `Entrance.gate`.
    public func gates(after last: [String: ConnectionGate], origin: String) -> [String: ConnectionGate] {
        var gates: [String: ConnectionGate] = [:]
        for one in self.entrances where gates[one.gate] == nil {
            gates[one.gate] = ConnectionGate(
                one.rules, readsRequests: one.readsRequests, after: last[one.gate], origin: origin)
        }
        return gates
    }

    func mark(of entrance: Entrance) -> String {
        self.gateMarks[entrance.gate]
            ?? ConnectionGate(entrance.rules, readsRequests: entrance.readsRequests, after: nil).mark
    }
}
