import MeshPolicy
import Revocation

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
        snapshot.gateMarks = gates.mapValues(\.marks)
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

    func marks(of entrance: Entrance) -> CallerMarks {
        self.gateMarks[entrance.gate]
            ?? ConnectionGate(entrance.rules, readsRequests: entrance.readsRequests, after: nil).marks
    }
}
