import AccessPolicy
import Certificates
import ClusterAPI
import MeshPolicy
import Registry
import Threads
import Units

/// Decides on a server which certificates one node may have, and gives them out. The node is a client agent that has proven
/// its name and id, or this server itself.
public struct NodeCertificates: Sendable {
    let node: String
    private let id: String
    let server: any ServerAPI
    private let callers: any CallerDirectory
    private let domain: String
    private let readTimeout: Nanoseconds

    /// - Parameter domain: the DNS domain, for the host names of ingress gateways.
    public init(
        node: String, id: String, server: any ServerAPI, callers: any CallerDirectory, domain: String,
        readTimeout: Nanoseconds
    ) {
        self.node = node
        self.id = id
        self.server = server
        self.callers = callers
        self.domain = domain
        self.readTimeout = readTimeout
    }

    /// Signs a leaf. The service must be registered on the node, or the token must have the right to register it.
    /// - Parameter token: nil if only the registration counts.
    public func sign(
        _ wanted: MeshSignRequest, by authority: MeshAuthorityService, token: String?, from sender: TokenSender
    ) async throws(ClusterError) -> MeshSignAnswer {
        if let names = wanted.listenerNames { return try await self.signListener(wanted, names, by: authority) }
        let service = wanted.service
        // Whoever decodes the URI before parsing it would read "vault?" or "vaul%74" as "vault".
        if self.callers.isEnabled, service.utf8.contains(where: { $0 < 0x20 || "/?#%".utf8.contains($0) }) {
            throw Self.invalidName(service)
        }
        let registry = try await self.newestState()
        let unknown = ClusterError.refused(
            .denied, "no service \"\(service)\" is registered on node \"\(self.node)\"")
        guard let services = self.services(in: registry) else { throw unknown }
        var owner = Owner(address: "", node: self.node)
        if !Self.speaks(services, for: service, registry) {
            guard let token else { throw unknown }
            try await self.require(token, from: sender, for: service)
            // A program can ask for any number of names. It must not use up the share of the node's proxies.
            owner = Owner(token: token, address: "unregistered", node: self.node)
        }
        let datacenter = self.server.identity.datacenter
        let signed = try await authority.sign(
            csrDER: [UInt8](wanted.request),
            uri: { ServiceIdentity(trustDomain: $0, datacenter: datacenter, service: service).uri },
            service: service, hosts: self.hosts(of: service, services, registry), for: owner)
        authority.note(signed.leaf, of: service, onNode: self.node)
        return MeshSignAnswer(leaf: signed.leaf, identity: signed.uri, index: registry.shownIndex)
    }

    /// The node need not be in the catalog: a machine asks before it moves from Consul.
    private func signListener(
        _ wanted: MeshSignRequest, _ texts: [String], by authority: MeshAuthorityService
    ) async throws(ClusterError) -> MeshSignAnswer {
        guard authority.signsListeners else {
            throw .refused(.denied, "server \(self.server.identity.nodeName) lacks auto_encrypt.allow_tls")
        }
        guard texts.count <= 3 * ServedNames.wishesMax else { throw .refused(.invalid, "too many names") }
        let registry: Registry = try await self.newestState()
        let datacenter: String = self.server.identity.datacenter
        let names: ServedNames = .init(
            dns: texts.filter { IPAddress($0) == nil }, addresses: texts.compactMap { IPAddress($0) })
        for name in names.dns {
            let why: String? = ServedNames.complaint(
                about: name, of: self.node, role: .agent, datacenter: datacenter,
                domains: [self.domain.asciiLowercased.split(separator: ".").joined(separator: ".")])
            if let why { throw .refused(.invalid, "\(name.prefix(256)): \(why)") }
        }
        let signed: (leaf: MeshSignedLeaf, uri: String) = try await authority.sign(
            csrDER: [UInt8](wanted.request), uri: { "spiffe://\($0)/agent/client/dc/\(datacenter)/id/\(self.node)" },
            service: "", listener: names, for: Owner(address: "", node: self.node))
        return MeshSignAnswer(leaf: signed.leaf, identity: signed.uri, index: registry.shownIndex)
    }

    /// An `inline-certificate` with its key. The node must run an API gateway that shows it.
    public func certificate(_ wanted: GatewayCertificateRequest) async throws(ClusterError) -> GatewayCertificate {
        let registry = try await self.newestState()
        let gateway = wanted.gateway.asciiLowercased
        guard let services = self.services(in: registry),
            services.contains(where: { $0.kind == "api-gateway" && $0.name.asciiLowercased == gateway }),
            registry.configEntry(.apiGateway, gateway).value?.inlineCertificates
                .contains(ConfigEntry.documentName(wanted.name)) == true
        else {
            throw .refused(
                .denied,
                "no gateway \"\(wanted.gateway)\" with the certificate \"\(wanted.name)\" "
                    + "is registered on node \"\(self.node)\"")
        }
        guard let entry = registry.configEntry(.inlineCertificate, wanted.name).value, !entry.privateKey.isEmpty else {
            throw .refused(.notFound, "there is no inline-certificate \"\(wanted.name)\" with a PrivateKey")
        }
        let key = try self.server.tokenSecrets.openKey(entry.privateKey, ofCertificate: entry.documentName)
        return GatewayCertificate(chain: entry.certificateChain, key: key)
    }

    func newestState() async throws(ClusterError) -> Registry {
        try await self.server.view(.default, timeout: self.readTimeout).registry
    }

    /// Nil if the catalog lacks the node, or has another one with its name.
    private func services(in registry: Registry) -> [ServiceInstance]? {
        guard let found = registry.nodeServices(self.node).value, found.node.id == self.id else { return nil }
        return found.services
    }

    private static func invalidName(_ service: String) -> ClusterError {
        .refused(.invalid, "\"\(service.prefix(256))\" can't be the name of a service in the mesh")
    }

    private func require(_ token: String, from sender: TokenSender, for service: String) async throws(ClusterError) {
        // The name becomes a part of the certificate's URI.
        guard !service.isEmpty, service.utf8.count <= 256, !service.contains("/"), service != Intention.anyone else {
            throw Self.invalidName(service)
        }
        let caller: Caller
        do throws(CallerFailure) {
            caller = try await self.callers.find(self.callers.forwarded(token), from: sender)
        } catch {
            switch error {
            case .refused(.tooManyUnknownTokens): throw .overloaded(leaderOnly: false)
            case .refused(let refusal): throw .refused(.denied, refusal.text)
            case .unreachable(let error): throw error
            }
        }
        do throws(AccessRefusal) {
            try caller.require(.write(.service, service))
        } catch {
            throw .refused(.denied, error.text)
        }
    }

    /// For an ingress gateway, returns the external host names from its config entry.
    private func hosts(of service: String, _ services: [ServiceInstance], _ registry: Registry) -> [String] {
        let name = service.asciiLowercased
        guard services.contains(where: { $0.kind == "ingress-gateway" && $0.name.asciiLowercased == name }) else {
            return []
        }
        return registry.ingressGateway(name).value?.certificateNames(
            datacenter: self.server.identity.datacenter, domain: self.domain) ?? []
    }

    /// Usually the service itself is on the same node, so its sidecars are checked only otherwise. A terminating gateway
    /// speaks for the services that it leads to.
    private static func speaks(
        _ services: [ServiceInstance], for service: String, _ registry: Registry
    ) -> Bool {
        let name = service.asciiLowercased
        let gateways = services.filter { $0.kind == "terminating-gateway" }
        if !gateways.isEmpty {
            let isInMesh = !registry.instances(ofMeshService: name).value.isEmpty
            let leading = registry.terminatingGateways(to: name, isInMesh: isInMesh).value.map(\.asciiLowercased)
            if gateways.contains(where: { leading.contains($0.name.asciiLowercased) }) { return true }
        }
        // These are the names, byte for byte, that the registrations have needed the right for.
        return services.contains { $0.kind != "connect-proxy" && ByteKey($0.name.asciiLowercased) == ByteKey(name) }
            || services.contains { $0.proxiedService.map { ByteKey($0.asciiLowercased) } == ByteKey(name) }
    }
}
