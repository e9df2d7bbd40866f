import MeshPolicy
import Registry

/// The config entries, and what all proxies read from them.
struct KnownPolicy: Sendable {
    /// The rows of the topic alone. With the whole state, all replaced rows would stay in memory.
    private var rows = PartialRegistry()
    private var part: RegistryPart?
    /// Caches that are made when a proxy needs them.
    var callable: CallableServices?
    var reader: PolicyReader?
    /// The modify indexes of the entries that are known to be readable, by name.
    private var readable: [ConfigEntry.Kind: [String: UInt64]] = [:]
    private(set) var gateways: [TerminatingGateway] = []
    /// The services whose addresses are in their config entries, in lower case. Empty without a terminating gateway.
    private(set) var withDestination: Set<String> = []

    /// Nil until the first call of `update`.
    var registry: Registry? { self.part == nil ? nil : self.rows.registry }

    /// Copies the changes from `state`. Returns whether the entries say something new of services outside of the mesh.
    mutating func update(_ state: Registry) throws -> Bool {
        let part: RegistryPart = state.part(.meshPolicy)
        var rows: PartialRegistry = self.rows
        // There is always a difference, because its size has no limit.
        try rows.apply(part.difference(from: self.part, bytesMax: .max) ?? [])
        (self.part, self.rows, self.callable, self.reader) = (part, rows, nil, nil)
        let before = (self.gateways, self.withDestination)
        self.gateways = state.allTerminatingGateways().value
        self.withDestination = self.gateways.isEmpty ? [] : Set(state.servicesWithDestination().value)
        return before != (self.gateways, self.withDestination)
    }

    /// An earlier version may have stored an entry that can't be read. This decodes only the entries that have changed.
    mutating func unreadableEntries(_ kind: ConfigEntry.Kind, in state: Registry) -> [String] {
        let known: [String: UInt64] = self.readable[kind] ?? [:]
        var (readable, unreadable): ([String: UInt64], [String]) = ([:], [])
        for document in state.documents(kind.rawValue).value {
            if known[document.name] == document.modifyIndex || ConfigEntry(document) != nil {
                readable[document.name] = document.modifyIndex
            } else {
                unreadable.append(document.name)
            }
        }
        self.readable[kind] = readable
        return unreadable
    }

    func gateway(of registration: ProxyRegistration) -> TerminatingGateway? {
        guard registration.kind == .terminatingGateway else { return nil }
        return self.gateways.first { sameName($0.name, registration.service) }
    }
}
