import APIModel
import MeshAddresses
import MeshPolicy
import NIOCore
import Registry
import Units

// Proxies that get all connections of their machine know every service that they may call.

extension ProxyCore {
    /// Each service is a part of the proxy's listener. Envoy gets all of it after a change.
    private static let mostCallable = 2_000
    /// Intentions often outlive their service, and each name costs a cluster and two views.
    private static let mostAbsent: Int = 200

    /// Returns false as long as the services are unknown. So a proxy never gets only some of them.
    mutating func addCallable(
        by proxy: ProxyRegistration, _ visibility: CatalogVisibility, _ registry: Registry, _ facts: inout MeshFacts
    )
        -> Bool
    {
        guard let directory = self.catalog.directory, let overview = self.catalog.overview else { return false }
        let callable = self.policy.callable ?? CallableServices(registry, fallback: self.fallback)
        self.policy.callable = callable
        let outside = self.policy.gateways.contains(where: \.hasWildcard) ? self.servicesOutsideOfMesh : []
        let (present, absent): ([String], [String]) = registry.services(
            callableBy: proxy.service, among: directory.services + outside, callable,
            ChainView(datacenter: facts.datacenter, trustDomain: facts.trustDomain)
        )
        let services: [String] = present.filter { visibility.shows(service: $0) }
        if services.count > Self.mostCallable {
            self.raise(
                .callable(proxy.service),
                Problem(
                    summary: "a service may call too many others: its transparent proxy knows only the first of them",
                    service: proxy.service,
                    reason: "the limit is \(Self.mostCallable). Deny those that it does not call"))
        } else {
            self.clear(.callable(proxy.service))
        }
        let awaited: [String] = Array(absent.lazy.filter { visibility.shows(service: $0) }.prefix(Self.mostAbsent))
        facts.callable = Set((services + awaited).prefix(Self.mostCallable)).sorted()
        facts.sharedPlaces = overview.shared
        if let table = self.extraAddresses, !table.frontends.isEmpty || !table.workloads.isEmpty {
            (facts.extraAddresses, facts.meshed) = (table, Set(services.prefix(Self.mostCallable)))
        }
        for service in facts.callable { facts.places[service] = self.places(of: service, visibility) }
        return true
    }

    private func places(of service: String, _ visibility: CatalogVisibility) -> TransparentConnections.Places {
        var places = TransparentConnections.Places()
        let names = MeshDirectory.names(of: service, in: self.catalog.directory)
        if !self.gateways(to: service).isEmpty {
            let rows: [ServiceHealth] = names.flatMap { self.catalog.services[$0]?.all ?? [] }
            let sidecars: [String: [ServiceHealth]] = Dictionary(
                grouping: rows.filter { $0.service.proxiedService != nil }, by: \.node.name)
            let outside: [ServiceHealth] = rows.filter { row in
                // A sidecar that names no instance may be that of any on its node.
                row.service.destination == nil
                    && !sidecars[row.node.name, default: []].contains {
                        ["", row.service.id].contains($0.service.proxiedInstance ?? "")
                    }
            }
            places.outside = TransparentConnections.Places(outside).instances
        }
        for name in names {
            guard let found = self.catalog.services[name] else { continue }
            let known =
                visibility.isLimited ? TransparentConnections.Places(found.all.filter(visibility.shows)) : found.places
            // Under the other names, the service has only its sidecars.
            if name == service {
                (places.instances, places.hosts, places.ports) = (known.instances, known.hosts, known.ports)
            }
            if known.isDialedDirectly { places.isDialedDirectly = true }
        }
        return places
    }

    /// Marks the transparent proxies for which the addresses of a service may have changed.
    mutating func outdateRedirected(for service: CatalogService, before: CatalogService) {
        let isSame: Bool = service.places == before.places
        let ids: Set<String> = self.needs.users(of: isSame ? .ownEndpoints : .source(.overview))
        // An address may have moved to a node that a proxy does not see. A change of checks moves nothing.
        let hasSameRows = { service.all.elementsEqual(before.all) { $0.node == $1.node && $0.service == $1.service } }
        if isSame, ids.isEmpty || hasSameRows() { return }
        self.work.outdated.formUnion(ids.filter { self.proxies[$0]?.snapshot?.redirected != nil })
    }
}

extension TransparentConnections.Places {
    private static let directly = Array(#""\#(ProxyBlock.TransparentProxy.name(of: \.dialedDirectly))":true"#.utf8)

    /// - Parameter instances: all under one name of the catalog, failing ones too.
    init(_ instances: [ServiceHealth]) {
        self.init()
        for instance in instances {
            let service = instance.service
            // The rows contain canonical JSON, so this finds the setting without parsing it.
            if service.proxyJSON.contains(Self.directly) { self.isDialedDirectly = true }
            if service.kind == ServiceInstance.sidecarKind { self.sidecars += 1 }
            let address = service.address.isEmpty ? instance.node.address : service.address
            guard service.kind.isEmpty, service.port > 0 else { continue }
            if IPAddress(address) == nil, isHostName(address) {
                self.hosts.insert(MeshInstance.Place(address: address.asciiLowercased, port: Int(service.port)))
            }
            guard IPAddress(address) != nil, let address = (try? SocketAddress(ipAddress: address, port: 0))?.ipAddress
            else { continue }
            self.instances.insert(MeshInstance.Place(address: address, port: Int(service.port)))
            for port in service.ports where !port.isDefault {
                self.ports[MeshInstance.Place(address: address, port: Int(port.port))] = port.name.asciiLowercased
            }
        }
    }
}

/// The catalog takes any text as an address. Envoy would read `*` as a pattern.
private func isHostName(_ address: String) -> Bool {
    !address.isEmpty && address.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
}
