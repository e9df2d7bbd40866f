import Registry
import Units

/// A service that is reachable through an ingress or a terminating gateway.
public struct GatewayService: Sendable, Equatable {
    public enum Kind: Sendable, Equatable {
        /// An ingress gateway lets clients into the mesh, at one of its ports.
        case ingress(port: Int, `protocol`: ServiceProtocol, hosts: [String])
        /// A terminating gateway leads out of the mesh.
        case terminating(TerminatingGatewayTLS)
    }

    public var gateway: String
    public var service: String
    public var kind: Kind
    /// True when the gateway selects the service with `*`.
    public var isFromWildcard: Bool
    /// The indexes of the gateway's entry.
    public var createIndex: UInt64
    public var modifyIndex: UInt64
}

extension Registry {
    /// If an ingress and a terminating gateway have the same name, only the ingress gateway counts.
    public func services(behindGateway name: String) -> Answer<[GatewayService]> {
        let ingress = self.servicesIntoMesh(byGateway: name)
        if self.configEntry(.ingressGateway, name).value != nil { return ingress }
        let terminating = self.servicesOutOfMesh(byGateway: name)
        return Answer(
            value: terminating.value, index: max(ingress.index, terminating.index),
            watch: ingress.watch + terminating.watch)
    }

    /// In order of the listeners, then of the names. `*` stands for every service of the mesh that has the listener's protocol.
    private func servicesIntoMesh(byGateway name: String) -> Answer<[GatewayService]> {
        let meshed = self.meshChanges
        let entry = self.configEntry(.ingressGateway, name)
        let settings = self.changes(ofDocuments: ConfigEntry.Kind.serviceDefaults.rawValue)
        let defaults = self.configEntry(.proxyDefaults, "global")
        let named = entry.value.map { IngressGateway($0).listeners.flatMap(\.services) } ?? []
        let all = named.contains { $0.name == Intention.anyone } ? self.meshServices().value : []
        return Answer(
            value: self.services(behindIngressGateway: name, among: all),
            index: max(entry.index, settings.index, defaults.index, meshed.index),
            watch: entry.watch + settings.watch + defaults.watch + meshed.watch)
    }

    /// The same from config entries alone, as the view of `ViewTopic.meshPolicy` has them.
    /// - Parameter meshed: all services of the mesh, in ASCII small letters.
    public func services(behindIngressGateway name: String, among meshed: [String]) -> [GatewayService] {
        guard let entry = self.configEntry(.ingressGateway, name).value, entry.kind == .ingressGateway else {
            return []
        }
        return IngressGateway(entry).listeners.flatMap { self.services(behind: $0, entry, meshed) }
    }

    private func services(
        behind listener: IngressGateway.Listener, _ entry: ConfigEntry, _ meshed: [String]
    ) -> [GatewayService] {
        func service(_ name: String, _ hosts: [String], isFromWildcard: Bool) -> GatewayService {
            GatewayService(
                gateway: entry.name, service: name,
                kind: .ingress(port: listener.port, protocol: listener.protocol, hosts: hosts),
                isFromWildcard: isFromWildcard, createIndex: entry.createIndex, modifyIndex: entry.modifyIndex)
        }
        let named = listener.services.filter { $0.name != Intention.anyone }
        var found = named.map { service($0.name, $0.hosts, isFromWildcard: false) }
        if named.count < listener.services.count {
            let known = Set(named.map { $0.name.asciiLowercased })
            for name in meshed where !known.contains(name) {
                if self.serviceSettings(name).value.protocol != listener.protocol { continue }
                found.append(service(name, [], isFromWildcard: true))
            }
        }
        return found.sorted { $0.service.utf8.lexicographicallyPrecedes($1.service.utf8) }
    }

    /// In order of the names.
    private func servicesOutOfMesh(byGateway name: String) -> Answer<[GatewayService]> {
        let found = self.configEntry(.terminatingGateway, name)
        var answer = Answer<[GatewayService]>(value: [], index: found.index, watch: found.watch)
        guard let entry = found.value else { return answer }
        func service(_ name: String, _ link: TerminatingGateway.Link) -> GatewayService {
            GatewayService(
                gateway: entry.name, service: name, kind: .terminating(link.tls), isFromWildcard: link.isWildcard,
                createIndex: entry.createIndex, modifyIndex: entry.modifyIndex)
        }
        let links = TerminatingGateway(entry).links
        answer.value = links.filter { !$0.isWildcard }.map { service($0.service, $0) }
        if let wildcard = links.first(where: \.isWildcard) {
            let others = self.servicesBehindWildcard
            // Names that differ only in case mean the same service.
            var known = Set(answer.value.map(\.service.asciiLowercased))
            for name in others.value where known.insert(name.asciiLowercased).inserted {
                answer.value.append(service(name, wildcard))
            }
            answer.index = max(answer.index, others.index)
            answer.watch += others.watch
        }
        answer.value.sort { $0.service.utf8.lexicographicallyPrecedes($1.service.utf8) }
        return answer
    }

    /// The services that `*` means for a terminating gateway. Consul also lists services with sidecars, although nothing goes
    /// to them through the gateway.
    private var servicesBehindWildcard: Answer<[String]> {
        let (registered, written) = (self.servicesOutsideOfMesh(), self.servicesWithDestination())
        return Answer(
            value: registered.value + written.value.filter { self.instances(ofMeshService: $0).value.isEmpty },
            index: max(registered.index, written.index), watch: registered.watch + written.watch)
    }

    /// `GET /v1/health/ingress/:service`: the instances of all gateways that lead to the service.
    public func health(ofGatewaysTo service: String, passingOnly: Bool = false) -> Answer<[ServiceHealth]> {
        let service = service.asciiLowercased
        let entries = self.configEntries(.ingressGateway, mentioning: service, Intention.anyone)
        var answer = Answer<[ServiceHealth]>(value: [], index: entries.index, watch: entries.watch)
        // Any gateway counts for the index, as in released versions. Otherwise the index would go back at an upgrade.
        let names: [String] =
            entries.value.isEmpty
            ? self.documents(ConfigEntry.Kind.ingressGateway.rawValue).value.prefix(1).map(\.name)
            : entries.value.map(\.name)
        for name in names {
            let behind = self.services(behindGateway: name)
            answer.index = max(answer.index, behind.index)
            answer.watch += behind.watch
            guard behind.value.contains(where: { $0.service.asciiLowercased == service }) else { continue }
            let instances = self.health(ofService: name, passingOnly: passingOnly)
            answer.value += instances.value.filter { $0.service.kind == ConfigEntry.Kind.ingressGateway.rawValue }
            answer.index = max(answer.index, instances.index)
            answer.watch += instances.watch
        }
        return answer
    }
}
