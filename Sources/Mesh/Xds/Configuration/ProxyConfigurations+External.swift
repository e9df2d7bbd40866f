import LocalAgent
import Logging
import MeshPolicy
import Registry
import Units

// Services outside of the mesh, and the terminating gateways that lead to them.

extension ProxyConfigurations.CatalogService.Instance {
    /// Nil if nobody can connect to the instance.
    init?(_ health: ServiceHealth) {
        let service = health.service
        let name = service.name.asciiLowercased
        if service.kind == ProxyRegistration.Kind.terminatingGateway.rawValue {
            self.endpointKind = .gateway(name)
        } else if let destination = service.destination {
            self.endpointKind = .mesh(destination.asciiLowercased)
        } else if service.kind.isEmpty {
            self.endpointKind = .plain(name)
        } else {
            return nil
        }
        let isPlain = self.endpointKind == .plain(name)
        guard let instance = isPlain ? MeshInstance(outside: health) : MeshInstance(health) else { return nil }
        self.instance = instance
        self.health = health
    }
}

extension ProxyConfigurations {
    // MARK: - On the way to a gateway

    /// The terminating gateways that lead to a service, in lower case.
    func gateways(to service: String) -> Set<String> {
        guard let directory else { return [] }
        let leading = self.terminatingGateways.filter {
            $0.link(to: service, isInMesh: directory.contains(service)) != nil
        }
        return Set(leading.map(\.name.asciiLowercased))
    }

    /// Reads what the config entries say of services outside of the mesh. Returns whether it has changed.
    func readGateways(_ registry: Registry) -> Bool {
        let gateways = registry.allTerminatingGateways().value
        let withDestination = gateways.isEmpty ? [] : Set(registry.servicesWithDestination().value)
        if gateways == self.terminatingGateways, withDestination == self.withDestination { return false }
        (self.terminatingGateways, self.withDestination) = (gateways, withDestination)
        return true
    }

    /// What `*` means in the entry of a terminating gateway, in lower case and in order.
    var servicesOutsideOfMesh: [String] {
        let written = self.withDestination.filter { self.directory?.contains($0) != true }
        return written.union(self.overview?.outside ?? []).sorted()
    }

    // MARK: - At a gateway

    /// The services that one stream of a terminating gateway may represent, in lower case. It gets their private keys.
    struct Grant: Equatable {
        var permitted: Set<String> = []
        var problems: Set<ProxySnapshot.Problem> = []
        /// False if some services or rights were unknown.
        var isComplete = true
    }

    func gateway(of registration: ProxyRegistration) -> TerminatingGateway? {
        guard registration.kind == .terminatingGateway else { return nil }
        return self.terminatingGateways.first { sameName($0.name, registration.service) }
    }

    /// Call this when the services behind terminating gateways may have changed.
    func permitAll() {
        for (id, proxy) in self.proxies where proxy.registration.kind == .terminatingGateway {
            Task { await self.permit(id) }
        }
    }

    /// Finds out again which services a terminating gateway may represent.
    func permit(_ id: String) async {
        self.proxies[id]?.grantChecks += 1
        guard let proxy = self.proxies[id] else { return }
        var grants: [UInt64: Grant] = [:]
        for stream in proxy.streams.values {
            grants[stream.id] = await self.grant(to: stream, of: proxy.registration, after: proxy.grants[stream.id])
        }
        guard let current = self.proxies[id], current.grantChecks == proxy.grantChecks else { return }
        let changed = grants.filter { current.streams[$0.key] != nil && current.grants[$0.key] != $0.value }
        for (stream, grant) in changed { self.update(grant, of: stream, at: id) }
        if !changed.isEmpty { self.rebuild(id) }
    }

    func update(_ grant: Grant, of stream: UInt64, at id: String) {
        guard let proxy = self.proxies[id] else { return }
        for problem in grant.problems.subtracting(proxy.grants.values.flatMap(\.problems)) {
            self.log(problem, ["gateway": "\(proxy.registration.service)"])
        }
        self.proxies[id]?.grants[stream] = grant
    }

    /// Each service needs a certificate, and an agent keeps 512.
    private static let mostRepresented = 400

    /// A gateway represents a service of its entry if the stream's token may write that service, or if the token of the
    /// gateway's registration may. Nomad registers a gateway with its own token, and gives Envoy one for the gateway's name.
    /// - Returns: nil for other proxies.
    func grant(to stream: AdsStream, of registration: ProxyRegistration, after last: Grant?) async -> Grant? {
        guard registration.kind == .terminatingGateway else { return nil }
        var grant = Grant(isComplete: self.policy.registry != nil)
        guard let gateway = self.gateway(of: registration) else { return grant }
        if gateway.hasWildcard, self.overview == nil { grant.isComplete = false }
        let all = self.services(behind: gateway)
        if all.count > Self.mostRepresented {
            grant.problems.insert(
                .init(
                    summary: "a terminating gateway leads to too many services: it serves only the first of them",
                    reason: "the limit is \(Self.mostRepresented). Divide the services among several gateways"))
        }
        let services = Array(all.prefix(Self.mostRepresented))
        // If no server can be asked, nothing changes.
        let unchanged = last ?? Grant(isComplete: false)
        var knowsRegistration = true
        if let token = await self.token(of: registration) {
            do throws(XdsError) {
                grant.permitted = try await self.writable(token, services)
            } catch {
                // The stream's token may be enough.
                knowsRegistration = false
            }
        }
        do throws(XdsError) {
            for service in services where !grant.permitted.contains(service) {
                if let problem = try await self.refusal(of: service, to: stream) {
                    guard knowsRegistration else { return unchanged }
                    grant.problems.insert(problem)
                } else {
                    grant.permitted.insert(service)
                }
            }
        } catch {
            return unchanged
        }
        return await self.namingEndedToken(grant, of: registration)
    }

    /// If the token of the registration has ended, that is the reason for the services that the gateway has lost.
    private func namingEndedToken(_ grant: Grant, of registration: ProxyRegistration) async -> Grant {
        let lost = grant.problems.filter { !$0.service.isEmpty }
        guard let service = lost.map(\.service).min(), let token = await self.token(of: registration) else {
            return grant
        }
        var grant = grant
        do throws(XdsError) {
            _ = try await self.authorizer(token, service, "")
        } catch {
            guard error == XdsError.denied("ACL not found") else { return grant }
            let reason =
                "the token that registered the gateway was deleted or has expired, and Envoy's token lacks service:write "
                + "on the service. Register the gateway again with a token that has this right"
            grant.problems.subtract(lost)
            for old in lost { grant.problems.insert(.init(summary: old.summary, service: old.service, reason: reason)) }
        }
        return grant
    }

    /// The token that came with the registration. The agent's own tokens give a gateway no keys.
    private func token(of registration: ProxyRegistration) async -> String? {
        await self.agent.registrations().first {
            $0.id == registration.id && $0.services.first == registration.service && $0.hasOwnToken
        }?.token
    }

    private func refusal(of service: String, to stream: AdsStream) async throws(XdsError) -> ProxySnapshot.Problem? {
        do throws(XdsError) {
            _ = try await self.authorizer(stream.token, service, "")
            return nil
        } catch {
            guard case .denied(let text) = error else { throw error }
            return .init(
                summary:
                    "a terminating gateway may not represent a service, so callers can't reach the service through it",
                service: service,
                reason: "\(text). Give this right to Envoy's token, or to the token that registers the gateway")
        }
    }

    /// In lower case. Those that the entry names come first.
    private func services(behind gateway: TerminatingGateway) -> [String] {
        let named = Set(gateway.links.filter { !$0.isWildcard }.map(\.service.asciiLowercased))
        return named.sorted() + (gateway.hasWildcard ? self.servicesOutsideOfMesh.filter { !named.contains($0) } : [])
    }
}

extension ProxyConfigurations.Proxy {
    /// The services that all streams of a terminating gateway may represent.
    var permitted: Set<String> {
        self.grants.values.reduce(self.grants.values.first?.permitted ?? []) { $0.intersection($1.permitted) }
    }
}
