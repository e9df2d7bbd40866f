/// Which traffic from outside of the mesh an ingress gateway admits, and to which services.
public struct IngressGateway: Sendable, Equatable {
    public struct Listener: Sendable, Equatable {
        public var port: Int
        /// A TCP listener has exactly one service.
        public var `protocol`: ServiceProtocol
        /// True when clients must use TLS.
        public var usesTLS: Bool
        public var tls: TLSParameters
        public var services: [Service]
        /// Nil if the gateway presents its own leaf certificate.
        public var certificate: ServedCertificate?
    }

    public struct Service: Sendable, Equatable {
        /// `*` means every service of the mesh that has the listener's protocol.
        public var name: String
        /// Host names as in the `Host` header; ports are ignored. When empty, the host is `<service>.ingress.*`.
        public var hosts: [String]
        public var requestHeaders: HeaderChanges
        public var responseHeaders: HeaderChanges
        public var limits: ConnectionLimits
        public var passiveHealthCheck: PassiveHealthCheck?
        /// For clients whose server name is one of the hosts. Only they reach the service then.
        public var certificate: ServedCertificate?
    }

    public struct HeaderChanges: Sendable, Equatable {
        public var add: [String: String] = [:]
        public var set: [String: String] = [:]
        public var remove: [String] = []

        public init() {}
    }

    public var name: String
    public var listeners: [Listener]

    public init(name: String, listeners: [Listener]) {
        self.name = name
        self.listeners = listeners
    }
}

extension IngressGateway {
    init(_ entry: ConfigEntry) {
        let tls = entry.fields.object("TLS")
        let defaults = entry.fields.object("Defaults")
        self.init(
            name: entry.name,
            listeners: entry.fields.list("Listeners").map { listener in
                let own = listener.object("TLS")
                let certificate: ServedCertificate? = ServedCertificate(listener, entry.fields)
                let services: [Service] = listener.list("Services").map { fields in
                    var service = Service(fields, defaults)
                    if fields.namesSDS { service.certificate = ServedCertificate(fields, listener, entry.fields) }
                    return service
                }
                return Listener(
                    port: listener.integer("Port") ?? 0,
                    protocol: ServiceProtocol(rawValue: listener.text("Protocol")) ?? .tcp,
                    // A listener can enable TLS when the gateway does not, but it can't disable the gateway's TLS.
                    usesTLS: tls.flag("Enabled") || own.flag("Enabled") || certificate != nil,
                    tls: TLSParameters(own).over(TLSParameters(tls)),
                    services: services, certificate: certificate)
            })
    }
}

extension IngressGateway.Service {
    fileprivate init(_ fields: EntryFields, _ defaults: EntryFields) {
        var limits = ConnectionLimits()
        limits.apply(defaults)
        limits.apply(fields)
        var check: PassiveHealthCheck?
        for block in [defaults, fields] where block.has("PassiveHealthCheck") {
            check = PassiveHealthCheck(block.object("PassiveHealthCheck"), over: check ?? PassiveHealthCheck())
        }
        self.init(
            name: fields.text("Name"), hosts: fields.texts("Hosts"),
            requestHeaders: IngressGateway.HeaderChanges(fields.object("RequestHeaders")),
            responseHeaders: IngressGateway.HeaderChanges(fields.object("ResponseHeaders")), limits: limits,
            passiveHealthCheck: check)
    }
}

extension IngressGateway.HeaderChanges {
    init(_ fields: EntryFields) {
        self.init()
        self.add = fields.textMap("Add")
        self.set = fields.textMap("Set")
        self.remove = fields.texts("Remove")
    }
}

extension TLSParameters {
    fileprivate func over(_ lower: TLSParameters) -> TLSParameters {
        var merged = self
        merged.minimum = self.minimum ?? lower.minimum
        merged.maximum = self.maximum ?? lower.maximum
        if merged.cipherSuites.isEmpty { merged.cipherSuites = lower.cipherSuites }
        return merged
    }
}
