import MeshPolicy
import Registry
import Units

/// The connections that a machine redirects to a proxy, whatever address they are for (Consul: transparent proxy). The
/// original address decides where the proxy sends them.
public struct TransparentConnections: Sendable, Equatable {
    /// Where a service is registered. Its callers may connect to these addresses instead of its virtual address.
    public struct Places: Sendable, Equatable {
        /// Their addresses are written as Envoy writes them.
        public var instances: Set<MeshInstance.Place> = []
        /// The instances whose address is a host name, in lower case.
        public var hosts: Set<MeshInstance.Place> = []
        /// The ports that have names, without the default ones. The names are in lower case.
        public var ports: [MeshInstance.Place: String] = [:]
        /// True if callers that name one instance reach exactly this one.
        public var isDialedDirectly = false
        /// The instances without a sidecar, if a terminating gateway leads to the service. Only that gateway can call them.
        var outside: Set<MeshInstance.Place> = []
        /// The number of sidecars among the rows. `outside` may change with it.
        var sidecars: Int = 0

        public init() {}
    }

    public enum Destination: Sendable, Hashable {
        /// Any instance of a service, in lower case.
        case service(String)
        /// A service at one of its ports. Both names are in lower case.
        case port(String, of: String)
        /// The instance that the address belongs to.
        case instance(of: String)
        /// One of several addresses in a service's `Destination`. Both names are in lower case.
        case address(String, of: String)
        /// The filter chain of an upstream with a `Selection`.
        case selected(chain: String)
        /// The caller may not reach the service, or several services have the address.
        case closed
    }

    /// Where the proxy accepts them, on the local host.
    public var port: Int
    /// True closes connections to all other addresses. False lets them through as they are.
    public var closesOthers: Bool
    /// The services that the proxy may call, in lower case.
    var services: [String] = []
    /// Virtual addresses, at which all other ports lead to the service.
    public var virtual: [String: Destination] = [:]
    /// Ports at virtual and extra addresses. They take precedence over `places`.
    public var virtualPorts: [MeshInstance.Place: Destination] = [:]
    /// Addresses of instances.
    public var places: [MeshInstance.Place: Destination] = [:]
    /// Host names of services, in lower case. They count for connections to all other addresses.
    public var hosts: [MeshInstance.Place: Destination] = [:]
}

extension ProxySnapshot {
    /// Adds all services that the proxy's service may call.
    mutating func redirect(_ redirection: Redirection, _ reader: PolicyReader, _ facts: MeshFacts) {
        var redirected = TransparentConnections(
            port: redirection.outboundPort, closesOthers: self.settings.mesh.closesOtherDestinations)
        redirected.services = facts.callable
        let addresses = reader.registry.virtualAddresses(of: facts.callable)
        var claims = AddressClaims()
        for service in facts.callable {
            let upstream = self.redirectedUpstream(service, reader, facts)
            self.upstreams.append(upstream)
            if let address = addresses[service] { redirected.virtual[address.text] = .service(service) }
            let settings = reader.settings(of: service)
            let known = facts.places[service] ?? TransparentConnections.Places()
            let isDirect = known.isDialedDirectly || settings.redirection.isDialedDirectly
            for place in known.instances {
                let isDialed: Bool = isDirect && !known.outside.contains(place)
                claims.add(place, isDialed ? .instance(of: service) : .service(service), by: service)
            }
            // Reading names would hold up a TCP service that speaks first, also at its virtual address.
            for place in known.hosts where upstream.protocol.isHTTP {
                claims.add(place, .service(service), by: service)
            }
            self.addPorts(known.ports, of: upstream, at: addresses[service]?.text, to: &redirected, &claims)
            if let destination = settings.destination { self.add(destination, of: upstream, &claims) }
        }
        self.addExtraAddresses(to: &redirected, reader, facts, known: Set(claims.all.keys))
        var ambiguous: Set<Problem> = []
        for (place, claimed) in claims.all {
            // A virtual address belongs to its service, whatever an instance says of itself.
            let stored: Document? = reader.registry.document(VirtualAddress.kind, place.address).value
            if redirected.virtual[place.address] != nil || stored?.alias == place.address { continue }
            let isShared = claimed.count > 1 || facts.sharedPlaces.contains(place)
            let destination = isShared ? .closed : claimed.values.first
            if IPAddress(place.address) != nil {
                redirected.places[place] = destination
            } else {
                redirected.hosts[place] = destination
            }
            if isShared { ambiguous.formUnion(claimed.keys.map { Problem(sharing: place.port, $0) }) }
        }
        self.problems += ambiguous.sorted { ($0.service, $0.reason) < ($1.service, $1.reason) }
        self.redirected = redirected
    }

    private mutating func addPorts(
        _ ports: [MeshInstance.Place: String], of upstream: Upstream, at address: String?,
        to redirected: inout TransparentConnections, _ claims: inout AddressClaims
    ) {
        let service = upstream.identity.service
        for name in Set(ports.values).sorted() {
            var upstream = upstream
            upstream.select(port: name)
            self.upstreams.append(upstream)
        }
        for (place, name) in ports.sorted(by: { ($0.value, $0.key.port) < ($1.value, $1.key.port) }) {
            claims.add(place, .port(name, of: service), by: service)
            guard let address else { continue }
            let virtual = MeshInstance.Place(address: address, port: place.port)
            if redirected.virtualPorts[virtual] == nil { redirected.virtualPorts[virtual] = .port(name, of: service) }
        }
    }

    /// A service outside of the catalog has its addresses in its settings. Connections over IPv6 are not redirected.
    private mutating func add(_ destination: ExternalDestination, of upstream: Upstream, _ claims: inout AddressClaims)
    {
        let service = upstream.identity.service
        for address in destination.addresses.map(\.asciiLowercased) where !address.contains(":") {
            let place = MeshInstance.Place(address: address, port: destination.port)
            guard destination.addresses.count > 1 else { return claims.add(place, .service(service), by: service) }
            claims.add(place, .address(address, of: service), by: service)
            var upstream = upstream
            upstream.address = address
            self.upstreams.append(upstream)
        }
    }

    /// If the registration names the same upstream, its settings apply to both. So both have the same routes.
    private func redirectedUpstream(_ service: String, _ reader: PolicyReader, _ facts: MeshFacts) -> Upstream {
        let identity = facts.identity(service)
        if var known = self.upstreams.first(where: { $0.identity == identity && $0.port.isEmpty }) {
            known.bind = nil
            return known
        }
        var upstream = Upstream(toward: service, self.settings, reader, facts)
        if let own = upstream.settings.protocol { upstream.protocol = own }
        return upstream
    }
}

/// The services that each address belongs to.
private struct AddressClaims {
    /// The destinations by address, then by service.
    private(set) var all: [MeshInstance.Place: [String: TransparentConnections.Destination]] = [:]

    /// The first claim of a service counts.
    mutating func add(
        _ place: MeshInstance.Place, _ destination: TransparentConnections.Destination, by service: String
    ) {
        if self.all[place]?[service] == nil { self.all[place, default: [:]][service] = destination }
    }
}

extension ProxySnapshot.Problem {
    fileprivate init(sharing port: Int, _ service: String) {
        self.init(
            summary: "several services share an address: transparent proxies close connections to it", service: service,
            reason:
                "another service has the same address and the port \(port). Call the virtual address of \(service), "
                + "or give each service an address of its own")
    }
}

/// False for host names, too.
func isIPv4(_ address: String) -> Bool { if case .v4? = IPAddress(address) { true } else { false } }
