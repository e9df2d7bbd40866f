import JSON
import LocalAgent
import MeshPolicy
import Units

/// Where a gateway listens: at the address of its registration, and at those that `Config` adds (see Consul's documentation on
/// the gateway options of Envoy proxies). Within a network namespace, the registered address may not exist.
struct GatewayAddresses {
    /// Each place once. Only mesh and terminating gateways use the ports: the others have theirs in their config entry.
    private(set) var places: [MeshInstance.Place] = []
    /// The place behind a mesh gateway's address for peers. It is not among `places`.
    private(set) var forPeers: MeshInstance.Place?
    /// A sentence for each setting that can't be used.
    private(set) var problems: [String] = []

    /// - Parameter entryPorts: the ports of the listeners in the config entry. Nil for a mesh or terminating gateway.
    fileprivate init(_ snapshot: ProxySnapshot, entryPorts: [Int]?) {
        let registration = snapshot.registration
        var tagged: [String: MeshInstance.Place] = registration.taggedAddresses
        var bound: [String: JSONValue] = snapshot.config(PeerEntrance.bindKey)?.fields ?? [:]
        if registration.kind == .meshGateway {
            let bind: JSONValue? = bound.removeValue(forKey: PeerEntrance.tag)
            if let announced = tagged.removeValue(forKey: PeerEntrance.tag) {
                self.listen(forPeersAt: announced, bind, isOnIPv6: snapshot.isOnIPv6)
            }
        }
        var wanted: [(setting: String, address: String, port: Int)] = []
        if snapshot.config("envoy_gateway_no_default_bind") != .bool(true) {
            // Callers connect to the registered address, which may be a host name.
            wanted.append(("Address", snapshot.registeredAddress, 0))
        }
        if snapshot.config("envoy_gateway_bind_tagged_addresses") == .bool(true) {
            for (tag, place) in tagged.sorted(by: { $0.key < $1.key }) {
                wanted.append(("TaggedAddresses[\(tag)]", place.address, place.port))
            }
        }
        for (name, place) in bound.sorted(by: { $0.key < $1.key }) {
            let (setting, port) = ("Config.envoy_gateway_bind_addresses[\(name)]", place.fields["port"]?.count ?? 0)
            wanted.append((setting, place.fields["address"]?.text ?? "", port))
            if let entryPorts, port > 0, !entryPorts.isEmpty, !entryPorts.contains(port) {
                self.problems.append("\(setting).port has no effect: the gateway's config entry sets the ports")
            }
        }
        for (setting, text, written) in wanted {
            let port = written > 0 ? written : registration.port
            guard !text.isEmpty, let address = listeningAddress(text), entryPorts != nil || (1...65_535).contains(port)
            else {
                self.problems.append("the gateway can't listen at \(setting): it needs an IP address and a valid port")
                continue
            }
            self.add(address, entryPorts == nil ? port : 0)
        }
        if wanted.isEmpty {
            self.problems.append(
                "the gateway listens nowhere: Config.envoy_gateway_no_default_bind needs envoy_gateway_bind_addresses")
        }
    }

    /// The default is all addresses, because the announced one may be behind NAT.
    private mutating func listen(forPeersAt announced: MeshInstance.Place, _ bind: JSONValue?, isOnIPv6: Bool) {
        let isIPv6: Bool = announced.address.isEmpty ? isOnIPv6 : announced.address.utf8.contains(UInt8(ascii: ":"))
        let everywhere: String = isIPv6 ? "::" : "0.0.0.0"
        guard let address = listeningAddress(bind?.fields["address"]?.text ?? everywhere) else {
            return self.problems.append("the gateway can't listen for peers: its bind address needs an IP address")
        }
        let port: Int = bind?.fields["port"]?.count ?? 0
        self.forPeers = MeshInstance.Place(address: address, port: port > 0 ? port : announced.port)
    }

    /// Envoy refuses a listener whose address another one includes.
    private mutating func add(_ address: String, _ port: Int) {
        if self.places.contains(where: { $0.port == port && Self.includes($0.address, address) }) { return }
        self.places.removeAll { $0.port == port && Self.includes(address, $0.address) }
        self.places.append(MeshInstance.Place(address: address, port: port))
    }

    /// `0.0.0.0` includes all addresses of IPv4, and `::` those of IPv6.
    private static func includes(_ outer: String, _ inner: String) -> Bool {
        switch (IPAddress(outer), IPAddress(inner)) {
        case (.v4(let outer)?, .v4(let inner)?), (.v6(let outer)?, .v6(let inner)?):
            outer == inner || outer.allSatisfy { $0 == 0 }
        default: false
        }
    }
}

extension ProxySnapshot {
    /// Nil for a sidecar.
    var gatewayAddresses: GatewayAddresses? {
        switch self.role {
        case .sidecar: nil
        case .ingress(let listeners): GatewayAddresses(self, entryPorts: listeners.map(\.port))
        case .api(let ports): GatewayAddresses(self, entryPorts: ports.map(\.number))
        case .terminating, .mesh: GatewayAddresses(self, entryPorts: nil)
        }
    }
}
