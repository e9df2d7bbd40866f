import Cryptography
import MeshPolicy

/// The history of the callers that may hold TCP connections to one service.
///
/// Envoy can't close one caller's connections. It closes all of a filter chain when that chain changes. So the rules are a resource
/// of their own, and the chain has only its name. The name stays while the rules only allow more.
public struct ConnectionGate: Sendable, Equatable, Codable {
    /// A part of the resource's name.
    public private(set) var mark: String = ""
    /// True if callers are allowed that no intention names.
    private var allowsOthers: Bool = false
    /// The callers for which the opposite holds.
    private var exceptions: Set<String> = []

    /// - Parameters:
    ///   - last: nil if it is not known.
    ///   - origin: stands in for a history that is not known. It must be new whenever one was forgotten, because an Envoy may still
    ///     have connections that were allowed under an earlier mark.
    public init(_ rules: DestinationRules, after last: ConnectionGate?, origin: String = "") {
        let isAllowed = { (rule: Intention.Rule) -> Bool in
            if case .everything = rules.admission(by: rule) { true } else { false }
        }
        // Intentions after the one for `*` have no effect.
        let named: ArraySlice<Intention> = rules.intentions.prefix { $0.source != Intention.anyone }
        let others: Bool = isAllowed(rules.intentions.dropFirst(named.count).first?.rule ?? .action(rules.fallback))
        (self.allowsOthers, self.exceptions) = (
            others, Set(named.filter { isAllowed($0.rule) != others }.map(\.source))
        )
        if let last, self.allowsAll(of: last) {
            self.mark = last.mark
        } else {
            let text: String = "\(last?.mark ?? origin) \(others) \(self.exceptions.sorted())"
            self.mark = SHA256.hash(Array(text.utf8)).bytes.prefix(8).map { String($0, radix: 16) }.joined()
        }
    }

    private func allowsAll(of other: ConnectionGate) -> Bool {
        switch (other.allowsOthers, self.allowsOthers) {
        case (false, false): other.exceptions.isSubset(of: self.exceptions)
        case (false, true): other.exceptions.isDisjoint(with: self.exceptions)
        case (true, true): self.exceptions.isSubset(of: other.exceptions)
        case (true, false): false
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
    mutating func mark(_ snapshot: inout ProxySnapshot, of id: String) -> Bool {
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

extension ProxySnapshot {
    /// The gates of the services whose connections this proxy checks, by service. Those for peers are by server name.
    public func gates(after last: [String: ConnectionGate], origin: String) -> [String: ConnectionGate] {
        var guarded: [(String, DestinationRules)] =
            switch self.role {
            case .sidecar(let rules):
                self.spokenProtocol.isHTTP && self.registration.localPorts.isEmpty
                    ? [] : [(self.identity.service, rules)]
            case .terminating(let services):
                services.filter { !$0.cluster.protocol.isHTTP }.map { ($0.identity.service, $0.rules) }
            case .ingress, .api, .mesh: []
            }
        let services: Set<String> = Set(guarded.map { $0.0 })
        for export in self.exports where services.contains(export.service) {
            guarded.append((export.serverName, export.rules))
        }
        return Dictionary(guarded.map { ($0, ConnectionGate($1, after: last[$0], origin: origin)) }) { first, _ in first
        }
    }
}
