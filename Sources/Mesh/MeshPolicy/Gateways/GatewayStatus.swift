import HCL
import Registry

// The `Status` of API gateways and their routes: whether they work, and why not. It is computed for each answer. The types,
// reasons and messages are Consul's, because programs compare them.

extension Registry {
    /// The entry with its present status. Entries without a status stay as they are.
    public func withStatus(_ entry: ConfigEntry) -> ConfigEntry { self.withStatus([entry])[0] }

    /// The same for many entries. Reads each gateway once, however many routes it has.
    public func withStatus(_ entries: [ConfigEntry]) -> [ConfigEntry] {
        var gateways: [String: GatewayListeners?] = [:]
        return entries.map { self.withStatus($0, &gateways) }
    }

    /// - Parameter gateways: those that were looked for before, by their names in lower case.
    private func withStatus(_ entry: ConfigEntry, _ gateways: inout [String: GatewayListeners?]) -> ConfigEntry {
        let conditions: [GatewayCondition]
        switch entry.kind {
        case .apiGateway: conditions = self.conditions(ofGateway: entry)
        case .httpRoute, .tcpRoute: conditions = self.conditions(ofRoute: entry, &gateways)
        case .exportedServices, .fileSystemCertificate, .ingressGateway, .inlineCertificate, .jwtProvider, .mesh,
            .proxyDefaults, .serviceDefaults, .serviceIntentions, .serviceResolver, .serviceRouter, .serviceSplitter,
            .terminatingGateway:
            return entry
        }
        let list = HCLValue(.list(conditions.map(\.value)))
        return entry.replacing("Status", by: HCLValue(.object([HCLField("Conditions", list)])))
    }

    private func conditions(ofGateway entry: ConfigEntry) -> [GatewayCondition] {
        let listeners = GatewayListeners(entry, in: self)
        var (areValid, details) = (true, [GatewayCondition]())
        for listener in listeners.all {
            let resource = GatewayCondition.Resource(name: entry.name, section: listener.name)
            let missing = listener.certificates.first { kind, name in
                ConfigEntry.Kind(rawValue: kind).flatMap { self.configEntry($0, name).value } == nil
            }
            if missing != nil || listener.lacksCertificate {
                areValid = false
                details.append(
                    GatewayCondition(
                        type: "ResolvedRefs", isTrue: false, reason: "InvalidCertificateRef",
                        message: missing.map { "certificate \(quote($0.name)) not found" }
                            ?? "TLS names no certificate", resource: resource))
            } else {
                details.append(
                    GatewayCondition(
                        type: "ResolvedRefs", isTrue: true, reason: "ResolvedRefs", message: "resolved refs",
                        resource: resource))
            }
            let isShared = listeners.tcpRoutes(at: listener).count > 1
            details.append(
                GatewayCondition(
                    type: "Conflicted", isTrue: isShared, reason: isShared ? "RouteConflict" : "NoConflict",
                    message: isShared ? "a tcp listener takes only one route" : "listener has no route conflicts",
                    resource: resource))
        }
        let accepted = GatewayCondition(
            type: "Accepted", isTrue: areValid, reason: areValid ? "Accepted" : "InvalidCertificates",
            message: areValid ? "gateway is valid" : "gateway references invalid certificates")
        return [accepted] + details
    }

    private func conditions(
        ofRoute entry: ConfigEntry, _ gateways: inout [String: GatewayListeners?]
    ) -> [GatewayCondition] {
        let isHTTP = entry.kind == .httpRoute
        let lists = isHTTP ? entry.fields.list("Rules") : [entry.fields]
        let hasServices = lists.contains { !$0.list("Services").isEmpty }
        let accepted = GatewayCondition(
            type: "Accepted", isTrue: hasServices, reason: hasServices ? "Accepted" : "NoUpstreamServicesTargeted",
            message: hasServices ? "route is valid" : "route must target at least one upstream service")
        let route = HTTPRoute(entry)
        let unresolved = (hasServices ? route.problem : nil).map {
            GatewayCondition(type: "ResolvedRefs", isTrue: false, reason: "NoUpstreamServicesTargeted", message: $0)
        }
        return [accepted, unresolved].compactMap { $0 }
            + route.parents.map { parent in
                let resource = GatewayCondition.Resource(name: parent.gateway, section: parent.listener)
                var bound = GatewayCondition(
                    type: "Bound", isTrue: true, reason: "Bound", message: "successfully bound route",
                    resource: resource)
                let name = ConfigEntry.documentName(parent.gateway)
                let found =
                    gateways[name] ?? self.configEntry(.apiGateway, name).value.map { GatewayListeners($0, in: self) }
                gateways.updateValue(found, forKey: name)
                guard let gateway = found else {
                    (bound.isTrue, bound.reason) = (false, "GatewayNotFound")
                    bound.message = "gateway was not found"
                    return bound
                }
                let fitting = gateway.listeners(of: parent).filter { listener in
                    listener.isHTTP == isHTTP && (!isHTTP || !route.hosts(at: listener).isEmpty)
                }
                let holders = fitting.compactMap { gateway.tcpRoutes(at: $0).first }
                if fitting.isEmpty {
                    (bound.isTrue, bound.reason) = (false, "FailedToBind")
                    bound.message = "no listener of the gateway takes this route: compare protocol, name and hosts"
                } else if let other = holders.first(where: { $0 != entry.name }) {
                    (bound.isTrue, bound.reason) = (false, "FailedToBind")
                    bound.message = "a tcp listener takes only one route, and has \(quote(other))"
                }
                return bound
            }
    }
}

/// The listeners of one gateway, and the routes that want their ports.
private struct GatewayListeners {
    let all: [GatewayListener]
    private let byName: [String: [GatewayListener]]
    private var routesByPort: [Int: [String]] = [:]

    init(_ gateway: ConfigEntry, in registry: Registry) {
        self.all = gateway.gatewayListeners
        self.byName = Dictionary(grouping: self.all, by: \.name)
        for entry in registry.configEntries(.tcpRoute, mentioning: gateway.name).value {
            let route = TCPRoute(entry)
            if route.service == nil { continue }
            let parents = route.parents.filter { ConfigEntry.documentName($0.gateway) == gateway.documentName }
            let ports = Set(parents.flatMap { self.listeners(of: $0) }.filter { !$0.isHTTP }.map(\.port))
            for port in ports { self.routesByPort[port, default: []].append(route.name) }
        }
    }

    /// - Parameter parent: one that names this gateway.
    func listeners(of parent: RouteParent) -> [GatewayListener] {
        parent.listener.isEmpty ? self.all : self.byName[parent.listener] ?? []
    }

    /// The names of the routes that want the port of a listener. The first one has it.
    func tcpRoutes(at listener: GatewayListener) -> [String] {
        listener.isHTTP ? [] : self.routesByPort[listener.port] ?? []
    }
}

private struct GatewayCondition {
    struct Resource {
        var name: String
        /// A listener. Empty for the whole gateway.
        var section: String
    }

    var type: String
    var isTrue: Bool
    var reason: String
    var message: String
    /// Nil for the entry itself.
    var resource: Resource?

    var value: HCLValue {
        let text = { (name: String, text: String) in HCLField(name, HCLValue(.text(text))) }
        var fields = [
            text("Type", self.type), text("Status", self.isTrue ? "True" : "False"), text("Reason", self.reason),
            text("Message", self.message),
        ]
        if let resource {
            let named = [
                text("Kind", ConfigEntry.Kind.apiGateway.rawValue), text("Name", resource.name),
                text("SectionName", resource.section),
            ]
            fields.append(HCLField("Resource", HCLValue(.object(named))))
        }
        return HCLValue(.object(fields))
    }
}

extension ConfigEntry {
    /// The same entry with another value of one field, which may be missing before.
    fileprivate func replacing(_ name: String, by value: HCLValue) -> ConfigEntry {
        let kept = (self.content.fields ?? []).filter { $0.name != name }
        var entry = self
        entry.content = HCLValue(.object(kept + [HCLField(name, value)]))
        return entry
    }
}
