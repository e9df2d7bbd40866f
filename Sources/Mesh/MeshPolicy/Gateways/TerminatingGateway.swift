import Registry
import Units

/// The services outside of the mesh that a terminating gateway leads to.
public struct TerminatingGateway: Sendable, Equatable {
    public struct Link: Sendable, Equatable {
        /// `*` means every service without an endpoint in the mesh.
        public var service: String
        public var tls: TerminatingGatewayTLS
        /// True if requests get the host name of the instance that they go to.
        public var rewritesHost: Bool

        public var isWildcard: Bool { self.service == Intention.anyone }
    }

    public var name: String
    public var links: [Link]

    public var hasWildcard: Bool { self.links.contains(where: \.isWildcard) }

    init(_ entry: ConfigEntry) {
        self.name = entry.name
        self.links = entry.fields.list("Services").map { service in
            Link(
                service: service.text("Name"),
                tls: TerminatingGatewayTLS(
                    caFile: service.text("CAFile"), certFile: service.text("CertFile"),
                    keyFile: service.text("KeyFile"), serverName: service.text("SNI")),
                rewritesHost: !service.flag("DisableAutoHostRewrite"))
        }
    }

    /// The link that a service uses. Nil if the gateway does not lead to it.
    /// - Parameter isInMesh: true if the service has a proxy or speaks the mesh's protocol itself.
    public func link(to service: String, isInMesh: Bool) -> Link? {
        let service = service.asciiLowercased
        if let own = self.links.first(where: { $0.service.asciiLowercased == service }) { return own }
        return isInMesh ? nil : self.links.first(where: \.isWildcard)
    }
}

/// How a terminating gateway speaks TLS to a service. The files are on the gateway's machine; "" means not set.
public struct TerminatingGatewayTLS: Sendable, Equatable {
    public var caFile: String
    public var certFile: String
    public var keyFile: String
    public var serverName: String

    public init(caFile: String = "", certFile: String = "", keyFile: String = "", serverName: String = "") {
        self.caFile = caFile
        self.certFile = certFile
        self.keyFile = keyFile
        self.serverName = serverName
    }
}

/// The instances of a service that belong together.
public struct InstanceGroup: Sendable, Equatable {
    /// The name of the subset. Empty for all instances.
    public var name = ""
    /// An expression that the instances must fit. Empty for all.
    public var filter = ""
    /// True excludes instances with warnings.
    public var takesOnlyPassing = false

    /// All instances.
    public static let all = InstanceGroup()
}

extension Registry {
    /// All instances of a service, and then its subsets in order of their names.
    public func instanceGroups(of service: String) -> [InstanceGroup] {
        let entry = self.configEntry(.serviceResolver, service).value.map { ResolverEntry($0.fields) }
        let subsets = (entry?.subsets ?? [:]).sorted { $0.key < $1.key }
        return [.all]
            + subsets.map {
                InstanceGroup(name: $0.key, filter: $0.value.filter, takesOnlyPassing: $0.value.takesOnlyPassing)
            }
    }

    /// Nil when the entry does not exist.
    public func terminatingGateway(_ name: String) -> Answer<TerminatingGateway?> {
        self.configEntry(.terminatingGateway, name).map { $0.map { TerminatingGateway($0) } }
    }

    /// In order of their names.
    public func allTerminatingGateways() -> Answer<[TerminatingGateway]> {
        self.configEntries(.terminatingGateway).map { $0.map { TerminatingGateway($0) } }
    }

    /// The names of the gateways that lead to a service, in order.
    public func terminatingGateways(to service: String, isInMesh: Bool) -> Answer<[String]> {
        self.configEntries(.terminatingGateway, mentioning: service, Intention.anyone).map { entries in
            entries.filter { TerminatingGateway($0).link(to: service, isInMesh: isInMesh) != nil }.map(\.name)
        }
    }

    /// The services of the catalog that have no endpoint in the mesh.
    public func servicesOutsideOfMesh() -> Answer<[String]> {
        let meshed = Set(self.meshServices().value)
        return self.services { $0.service.kind.isEmpty }
            // The servers register `consul`.
            .map { $0.map(\.name).filter { $0 != "consul" && !meshed.contains($0.asciiLowercased) } }
    }

    /// The services whose `service-defaults` have a `Destination`, in lower case.
    public func servicesWithDestination() -> Answer<[String]> {
        let key = Array(#""Destination":"#.utf8)
        return self.documents(ConfigEntry.Kind.serviceDefaults.rawValue).map { documents in
            // Entries are stored as canonical JSON, so most of them need not be parsed.
            documents.filter { $0.body.contains(key) && ConfigEntry($0)?.fields.has("Destination") == true }
                .map(\.name.asciiLowercased)
        }
    }

    /// `GET /v1/health/connect/:service`: where proxies connect to reach a service. These are its own proxies and native
    /// instances, and then the terminating gateways that lead to it.
    public func meshEndpoints(of service: String, passingOnly: Bool = false) -> Answer<[ServiceHealth]> {
        var answer = self.health(ofMeshService: service)
        let gateways = self.terminatingGateways(to: service, isInMesh: !answer.value.isEmpty)
        for gateway in gateways.value {
            answer.value += self.health(ofService: gateway).value.filter {
                $0.service.kind == ConfigEntry.Kind.terminatingGateway.rawValue
            }
        }
        if passingOnly { answer.value.removeAll { $0.status != .passing } }
        // The watch includes the gateways' instances, because it is that of all services.
        return Answer(
            value: answer.value, index: max(answer.index, gateways.index), watch: answer.watch + gateways.watch)
    }
}
