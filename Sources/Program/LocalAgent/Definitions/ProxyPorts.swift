import APIModel
import JSON
import Units

/// A port at which a sidecar or its service listens. Whichever program binds a port first gets the calls. So if two need the same one,
/// the callers of a service could reach one of its upstreams.
struct ProxyPort: Sendable {
    var address: String
    var port: Int
    /// For error texts.
    var user: String
    /// True for an upstream and an exposed path. False for the ports at which callers of the mesh arrive.
    var isAdded: Bool = false
    /// The name of a service that has registered this port itself.
    var service: String?

    /// Nil unless connections for one can reach the other.
    func conflict(with other: ProxyPort) -> String? {
        let isLocal: (String) -> Bool = { $0.hasPrefix("127.") || $0 == "::1" }
        let isAll: (String) -> Bool = { $0 == "0.0.0.0" || $0 == "::" }
        // A service at another address may be on another machine.
        let overlaps: Bool =
            self.address == other.address || isAll(self.address) && isLocal(other.address)
            || isAll(other.address) && isLocal(self.address)
        guard overlaps, self.port == other.port, self.isAdded != other.isAdded else { return nil }
        return "\(self.user) can't have the port \(self.port), because \(other.user) has it: choose another one"
    }
}

/// The ports of a sidecar's registration, or the port of a plain service. None for gateways.
struct ProxyPorts: Sendable {
    private(set) var all: [ProxyPort] = []
    /// The registered address, or "" for this machine. Nil if the registration sets `bind_address` or `bind_port`, as for a network of its own.
    private(set) var host: String?

    /// The service of a sidecar.
    private(set) var destination: String?

    init(_ definition: ServiceDefinition) {
        let host: String = ["127.0.0.1", "localhost", "::1"].contains(definition.address) ? "" : definition.address
        if definition.kind.isEmpty, definition.sidecar.isEmpty, definition.port > 0 {
            let address: String = definition.address.isEmpty ? "127.0.0.1" : definition.address
            self.host = host
            self.all = [
                ProxyPort(
                    address: listeningAddress(address) ?? address, port: Int(definition.port),
                    user: "the service \(definition.name)", service: definition.name)
            ]
        }
        guard definition.kind == "connect-proxy" else { return }
        let proxy = ProxyBlock(stored: definition.proxyJSON)
        let (id, config): (String, [String: JSONValue]) = (definition.effectiveID, proxy.config)
        if config["bind_address"] == nil, config["bind_port"] == nil { self.host = host }
        self.destination = proxy.destinationServiceName
        let address: String = listeningAddress(config["bind_address"]?.text ?? definition.address) ?? "0.0.0.0"
        if proxy.localServiceSocketPath.isEmpty {
            let local: String = proxy.localServiceAddress.isEmpty ? "127.0.0.1" : proxy.localServiceAddress
            for port in [proxy.localServicePort] + proxy.localServicePorts.map(\.port) {
                self.all.append(
                    ProxyPort(
                        address: listeningAddress(local) ?? local, port: port,
                        user: "the service \(proxy.destinationServiceName)"))
            }
        }
        // A `bind_port` replaces the registered port.
        if config["bind_port"] == nil {
            self.all.append(ProxyPort(address: address, port: Int(definition.port), user: "the sidecar \(id)"))
        }
        for path in proxy.expose.paths {
            self.all.append(
                ProxyPort(
                    address: address, port: path.listenerPort, user: "the exposed path \(path.path) of \(id)",
                    isAdded: true))
        }
        for upstream in proxy.upstreams where upstream.localBindSocketPath.isEmpty {
            let bound: String =
                listeningAddress(upstream.localBindAddress.isEmpty ? "127.0.0.1" : upstream.localBindAddress) ?? ""
            let user: String = "the upstream \(upstream.destinationName) of \(id)"
            self.all.append(ProxyPort(address: bound, port: upstream.localBindPort, user: user, isAdded: true))
        }
    }

    /// The first conflict within the registration.
    var conflict: String? {
        let needed: [Int: [ProxyPort]] = Dictionary(grouping: self.all.filter { !$0.isAdded }, by: \.port)
        return self.all.lazy.compactMap { one in needed[one.port]?.lazy.compactMap(one.conflict).first }.first
    }
}

/// The ports of all services and sidecars that have no network of their own, and the listeners of all upstreams.
struct ProxyPortIndex: Sendable {
    private struct Key: Hashable {
        var host: String
        var port: Int
        var isAdded: Bool
    }

    private var users: [Key: [ByteKey: ProxyPort]] = [:]
    /// The number of sidecars of each service. A sidecar's registration tells better where its service listens.
    private var sidecars: [String: Int] = [:]
    /// By `UpstreamListener.key` and the sidecar's id.
    private var listeners: [UpstreamListener.Place: [ByteKey: [UpstreamListener]]] = [:]

    mutating func replace(_ old: ServiceDefinition?, with new: ServiceDefinition?, at id: ByteKey) {
        for (definition, isNew) in [(old, false), (new, true)] {
            for (key, own) in Dictionary(grouping: definition.map(UpstreamListener.all(of:)) ?? [], by: \.key) {
                self.listeners[key, default: [:]][id] = isNew ? own : nil
                if self.listeners[key]?.isEmpty == true { self.listeners[key] = nil }
            }
            guard let ports = definition.map(ProxyPorts.init) else { continue }
            if let service = ports.destination {
                self.sidecars[service, default: 0] += isNew ? 1 : -1
                if self.sidecars[service] == 0 { self.sidecars[service] = nil }
            }
            guard let host = ports.host else { continue }
            for one in ports.all {
                let key = Key(host: host, port: one.port, isAdded: one.isAdded)
                self.users[key, default: [:]][id] = isNew ? one : nil
                if self.users[key]?.isEmpty == true { self.users[key] = nil }
            }
        }
    }

    /// True if an upstream or an exposed path has the port in the network of this node.
    func hasAdded(port: UInt32, node: String) -> Bool {
        ["", node].contains { self.users[Key(host: $0, port: Int(port), isAdded: true)] != nil }
    }

    /// The first upstream that would share its port or socket with one of another sidecar.
    /// - Parameter old: the registration so far. What it has stays, because an older version may have accepted that.
    func sharedListener(of definition: ServiceDefinition, replacing old: ServiceDefinition?, node: String) -> String? {
        let known: [UpstreamListener] = old.map(UpstreamListener.all(of:)) ?? []
        for own in UpstreamListener.all(of: definition) {
            guard let holders = self.listeners[own.key] else { continue }
            let found: [String] = holders.values.joined().compactMap { other in
                own.conflict(with: other, node: node).flatMap { text in
                    known.contains { $0.conflict(with: other, node: node) != nil } ? nil : text
                }
            }
            if let text = found.min() { return text }
        }
        return nil
    }

    /// The first conflict of a registration with another one.
    /// - Parameter node: the address of this node. A sidecar with another address has a network of its own.
    func conflict(of definition: ServiceDefinition, node: String) -> String? {
        let (ports, hosts): (ProxyPorts, [String]) = (ProxyPorts(definition), ["", node])
        guard let own = ports.host, hosts.contains(own) else { return nil }
        func counts(_ port: ProxyPort) -> Bool {
            port.service.map { self.sidecars[$0] == nil && $0 != ports.destination } ?? true
        }
        for one in ports.all.filter(counts) {
            for host in hosts {
                let others: [ByteKey: ProxyPort] =
                    self.users[Key(host: host, port: one.port, isAdded: !one.isAdded)] ?? [:]
                let found: [String] = others.filter { $0.key != ByteKey(definition.effectiveID) }.compactMap {
                    counts($0.value) ? one.conflict(with: $0.value) : nil
                }
                if let text = found.min() {
                    return text + ". If \(one.service == nil ? "this" : "that") sidecar has a network of its own, "
                        + "set bind_address in its Config"
                }
            }
        }
        return nil
    }
}
