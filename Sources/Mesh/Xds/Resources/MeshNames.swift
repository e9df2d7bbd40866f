import Cryptography
import EnvoyMetrics
import MeshAddresses
import MeshPolicy
import Units

/// Consul's names, because dashboards and alerts depend on them.
enum MeshName {
    static let localApp = "local_app"
    static let publicListener = "public_listener"
    static let leaf = "connect-leaf"
    static let roots = "connect-root"

    /// - Parameter peer: nil for our own mesh.
    static func roots(of peer: PeerBundle?) -> String {
        peer.map { "\(self.peerRootsPrefix)\($0.name)/\($0.id)" } ?? self.roots
    }

    static let peerRootsPrefix: String = "peer-root/"

    /// Begins the name of a sidecar's route configuration for one peer's callers.
    static let peerRoutePrefix: String = "public_listener~"

    /// The name of a cluster. It is also the server name (SNI) of its TLS connections, unless they go to a peer.
    static func cluster(_ identity: ServiceIdentity) -> String {
        if let peer = identity.peer { return "\(identity.service).default.\(peer).external.\(identity.trustDomain)" }
        return "\(identity.service).default.\(identity.datacenter).internal.\(identity.trustDomain)"
    }

    /// The cluster of one port. The expressions for tags in the bootstrap expect such a prefix.
    static func cluster(_ identity: ServiceIdentity, port: String) -> String {
        port.isEmpty ? self.cluster(identity) : "port-\(port)~\(self.cluster(identity))"
    }

    /// The server name of connections to one port.
    static func serverName(_ identity: ServiceIdentity, port: String) -> String {
        port.isEmpty ? self.cluster(identity) : "\(port).port.\(self.cluster(identity))"
    }

    /// The server name of connections to a subset. "" means all instances.
    static func serverName(_ identity: ServiceIdentity, subset: String) -> String {
        ((subset.isEmpty ? "" : subset + ".") + self.cluster(identity)).asciiLowercased
    }

    /// The cluster of one address in a service's `Destination`.
    static func cluster(_ identity: ServiceIdentity, address: String) -> String {
        "address-\(self.label(address))~\(self.cluster(identity))"
    }

    /// The server name of connections to that address.
    static func serverName(_ identity: ServiceIdentity, address: String) -> String {
        "\(self.label(address)).address.\(self.cluster(identity))"
    }

    /// The cluster of some instances. A frontend keeps its cluster when it gets another port.
    static func cluster(_ identity: ServiceIdentity, port: String, _ selection: Selection) -> String {
        switch selection {
        case .backends(let chosen): "backends-\(chosen.name)~\(self.cluster(identity))"
        case .dialed: "dialed\(port.isEmpty ? "" : "-\(port)")~\(self.cluster(identity))"
        }
    }

    /// The transport socket of a backend. Nil means plain text.
    static func socket(to port: AddressTable.MeshPort?) -> String {
        port.map { "mesh_\($0.service)_\($0.name)" } ?? "plain"
    }

    /// A host name itself could make a server name too long.
    private static func label(_ address: String) -> String {
        let number = SHA256.hash(Array(address.asciiLowercased.utf8)).bytes.prefix(8).reduce(UInt64(0)) {
            $0 << 8 | UInt64($1)
        }
        return String(number, radix: 16)
    }

    /// The cluster of the local service's port.
    static func localApp(port: String) -> String { "\(self.localApp)_port_\(port)" }

    /// The cluster of a terminating gateway for a service. Without the prefix, this is the cluster of the service's callers, whose
    /// endpoints are the gateways. The expressions for tags in the bootstrap expect such a prefix.
    static func outside(_ name: String) -> String { "outside~\(name)" }

    /// The cluster of a mesh gateway for a server name. The callers' cluster of that name may have failover targets.
    static func relayed(_ serverName: String) -> String { "gateway~\(serverName)" }

    /// The filter chain that refuses every connection.
    static let closed = "closed"

    /// The filter chain for callers without a certificate.
    static let permissive: String = MetricsMessage.plainChain

    /// Begins the name of the filter that checks the intentions for a TCP connection.
    static let gatePrefix: String = "intentions:"

    /// Begins the name of the secret that lists who may complete a TLS handshake with a TCP service.
    static let callersPrefix: String = "callers:"

    /// In the name of a filter chain of the mesh, this stands before the mark of its last revocation.
    static let markSeparator: String = " mark="

    /// The filter that checks the tokens for a route configuration.
    static func tokens(route: String) -> String { "tokens:\(route)" }

    /// Begins the name of each filter that restricts access. Connections that were opened without such a filter are closed.
    static let guardPrefix: String = "guard:"
    /// Begins the names of the other filters of extensions.
    static let extensionPrefix: String = "extension:"

    /// The cluster for rules of a gateway that name no service.
    static let nowhere = "nowhere"

    /// The cluster for redirected connections to addresses outside of the mesh.
    static let originalDestination = "original-destination"

    /// The cluster for redirected connections that name one instance of a service.
    static func passthrough(_ name: String) -> String { "passthrough~\(name)" }

    /// The certificate of a service that a gateway represents.
    static func leaf(of service: String) -> String { "\(service)-\(self.leaf)" }

    /// The secret with a certificate that an API gateway shows. A changed `inline-certificate` has another name, so that the
    /// gateway uses the old one until the new one has arrived.
    static func certificate(_ reference: CertificateReference) -> String {
        switch reference.source {
        case .stored(let hash): "inline-certificate/\(reference.name)/\(String(hash, radix: 16))"
        case .files: "file-system-certificate/\(reference.name)"
        }
    }

    /// The expressions in the bootstrap extract Envoy's tags from this name.
    static func upstreamStatistics(_ upstream: ProxySnapshot.Upstream) -> String {
        self.upstreamStatistics(upstream.identity)
    }

    static func upstreamStatistics(_ identity: ServiceIdentity) -> String {
        "upstream.\(identity.service).default.default.\(self.place(of: identity))"
    }

    /// The datacenter or peer as one tag of statistics.
    static func place(of identity: ServiceIdentity) -> String {
        identity.peer.map { "peer~\($0)" } ?? identity.datacenter
    }

    /// The same service in another datacenter has its own route.
    static func route(to upstream: ProxySnapshot.Upstream, from own: ServiceIdentity) -> String {
        if !upstream.address.isEmpty || upstream.selection != nil { return upstream.cluster }
        let datacenter: String = upstream.failedOverFrom ?? upstream.identity.datacenter
        return sameName(datacenter, own.datacenter) ? upstream.service : "\(upstream.service).\(datacenter)"
    }

    static func listener(_ name: String, _ address: String, _ port: Int) -> String { "\(name):\(address):\(port)" }

    static func listener(_ name: String, socketPath: String) -> String { "\(name):\(socketPath)" }

    /// The path `/health/live` on port 21500 becomes `exposed_path_healthlive21500`.
    static func exposedPath(_ path: ProxyRegistration.ExposedPath) -> String {
        let letters = path.path.unicodeScalars.filter {
            ("a"..."z").contains($0) || ("A"..."Z").contains($0) || ("0"..."9").contains($0) || $0 == "_" || $0 == "-"
        }
        return "exposed_path_" + String(String.UnicodeScalarView(letters)) + "\(path.listenerPort)"
    }

    /// - Parameter isSecond: true for HTTP/2 at a port that also gets HTTP/1.1.
    static func exposedCluster(_ port: Int, isSecond: Bool) -> String {
        "exposed_cluster_\(port)" + (isSecond ? "_http2" : "")
    }
}
