import Registry
import Units

/// A gateway from outside into the mesh, with the routes that are bound to it. The entries `api-gateway`, `http-route` and
/// `tcp-route` describe it.
public struct APIGateway: Sendable, Equatable {
    /// An open port, with everything that clients reach there. Listeners with the same port share it.
    public struct Port: Sendable, Equatable {
        public var number: Int
        public var usage: Usage
        /// Both are empty if clients use no TLS. The client's server name decides which one it sees.
        public var certificates: [CertificateReference]
        public var servedCertificates: [ServedCertificate]
        public var tls: TLSParameters

        /// The tokens that some requests must carry.
        public var tokens: [TokenRequirement] {
            if case .requests(let hosts) = self.usage { hosts.flatMap(\.routes).compactMap(\.token) } else { [] }
        }
    }

    public enum Usage: Sendable, Equatable {
        /// In order of the hosts.
        case requests([Host])
        /// The service that gets all connections.
        case connections(String)
    }

    public struct Host: Sendable, Equatable {
        /// A host name, `*.` and the end of one, or `*`.
        public var name: String
        /// The first match decides.
        public var routes: [Route]
        /// The routes of wildcards that include this host. They come after its own. Requests without a match get 404.
        public var inherited: [Route] = []
    }

    public struct Route: Sendable, Equatable {
        public var match: RouteMatch
        public var rule: HTTPRoute.Rule
        /// The token that requests must carry. Nil if none is needed.
        public var token: TokenRequirement?
        var origin: Origin
    }

    public var name: String
    public var ports: [Port]
    /// A sentence for each port that stays closed although it has routes, and for each route that does not work.
    public var problems: [String]
    var defaults: Definition
    /// By the name of the service in lower case.
    var limits: [String: Definition] = [:]

    /// Adds the gateway's `Defaults`, and the `Limits` that a route has for the service.
    public func limit(_ settings: inout UpstreamSettings, toward service: String) {
        for case let block? in [self.defaults, self.limits[service.asciiLowercased]] {
            settings.limits.apply(EntryFields(block.value))
            settings.apply(EntryFields(block.value))
        }
    }

    /// Envoy has one cluster for a service, so the first `Limits` count.
    fileprivate mutating func collectLimits() {
        var disputed: Set<String> = []
        for case .requests(let hosts) in self.ports.map(\.usage) {
            for leg in hosts.flatMap(\.routes).flatMap(\.rule.legs) {
                guard let own = leg.limits else { continue }
                let name: String = leg.service.asciiLowercased
                if self.limits[name] == nil { self.limits[name] = own }
                if self.limits[name] != own { disputed.insert(name) }
            }
        }
        self.problems += disputed.sorted().map { "rules have different Limits for \(quote($0)): only the first count" }
    }

    /// The services that the gateway leads to, each once.
    public var services: [String] {
        var seen: Set<String> = []
        let all = self.ports.flatMap { port in
            switch port.usage {
            case .requests(let hosts): hosts.flatMap(\.routes).flatMap(\.rule.legs).map(\.service)
            case .connections(let service): [service]
            }
        }
        return all.filter { seen.insert($0.asciiLowercased).inserted }
    }
}

/// A certificate that the gateway shows to clients.
public struct CertificateReference: Sendable, Hashable {
    public enum Source: Sendable, Hashable {
        /// An `inline-certificate` with this hash of its content. Its index would not do: a restore may bring another
        /// certificate with the same one. Only servers can read its key.
        case stored(hash: UInt64)
        /// The files of a `file-system-certificate` on the gateway's machine.
        case files(certificate: String, key: String)
    }

    public var name: String
    public var source: Source
}

// MARK: - Listeners and their routes

extension Registry {
    /// Nil when the entry does not exist. Routes and certificates that do not exist are left out.
    public func apiGateway(_ name: String) -> APIGateway? {
        var order = RuleOrder()
        return self.apiGateway(name, &order)
    }

    func apiGateway(_ name: String, _ order: inout RuleOrder) -> APIGateway? {
        guard let entry = self.configEntry(.apiGateway, name).value else { return nil }
        let listeners = entry.gatewayListeners
        let requests = self.configEntries(.httpRoute, mentioning: name).value.map { HTTPRoute($0) }
        let connections = self.configEntries(.tcpRoute, mentioning: name).value.map { TCPRoute($0) }
        var numbers: [Int] = []
        for listener in listeners where !numbers.contains(listener.port) { numbers.append(listener.port) }
        var problems: [String] = []
        let ports = numbers.compactMap { number -> APIGateway.Port? in
            let sharing = listeners.filter { $0.port == number }
            guard let first = sharing.first,
                let usage = sharing.usage(of: entry.name, requests, connections, &order, &problems)
            else {
                return nil
            }
            let certificates = sharing.flatMap(\.certificates).compactMap { self.certificate($0) }
            for missing in sharing.flatMap(\.certificates) where self.certificate(missing) == nil {
                problems.append("port \(number) needs the \(missing.kind) \(quote(missing.name)): write that entry")
            }
            var seen: Set<ServedCertificate> = []
            let served: [ServedCertificate] = sharing.compactMap(\.servedCertificate).filter {
                seen.insert($0).inserted
            }
            // Without its certificates, a listener with TLS would speak plain text.
            if sharing.contains(where: \.usesTLS) && certificates.isEmpty && served.isEmpty {
                problems.append("port \(number) stays closed: it has TLS, but no certificate")
                return nil
            }
            problems += sharing.problems(of: entry.name, requests, connections)
            return APIGateway.Port(
                number: number, usage: usage, certificates: certificates, servedCertificates: served, tls: first.tls)
        }
        var gateway = APIGateway(
            name: entry.name, ports: ports, problems: problems,
            defaults: Definition(entry.fields.object("Defaults").value))
        gateway.collectLimits()
        return gateway
    }

    private func certificate(_ reference: (kind: String, name: String)) -> CertificateReference? {
        guard let kind = ConfigEntry.Kind(rawValue: reference.kind),
            let entry = self.configEntry(kind, reference.name).value
        else { return nil }
        let (certificate, key) = (entry.fields.text("Certificate"), entry.fields.text("PrivateKey"))
        switch kind {
        case .inlineCertificate:
            let hash = pureSHA256(Array((certificate + key).utf8)).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            return CertificateReference(name: entry.documentName, source: .stored(hash: hash))
        case .fileSystemCertificate:
            return CertificateReference(name: entry.documentName, source: .files(certificate: certificate, key: key))
        default: return nil
        }
    }
}

extension ConfigEntry {
    /// Of an `api-gateway`.
    public var gatewayListeners: [GatewayListener] { self.fields.list("Listeners").map { GatewayListener($0) } }
}

/// A listener as it is written.
public struct GatewayListener {
    public var name: String
    /// `*` for all hosts.
    var host: String
    public var port: Int
    public var isHTTP: Bool
    public var usesTLS: Bool
    var tls: TLSParameters
    var certificates: [(kind: String, name: String)]
    var servedCertificate: ServedCertificate?
    /// Replaces the tokens that rules demand.
    var override: TokenRequirement?
    /// For rules that demand none.
    var `default`: TokenRequirement?

    var lacksCertificate: Bool { self.usesTLS && self.certificates.isEmpty && self.servedCertificate == nil }

    init(_ fields: EntryFields) {
        self.name = fields.text("Name")
        let host = fields.text("Hostname").asciiLowercased
        self.host = host.isEmpty ? "*" : host
        self.port = fields.integer("Port") ?? 0
        self.isHTTP = fields.text("Protocol").asciiLowercased == "http"
        let tls = fields.object("TLS")
        self.usesTLS = !tls.isEmpty
        self.tls = TLSParameters()
        self.tls.minimum = TLSParameters.Version(rawValue: tls.text("MinVersion"))
        self.tls.maximum = TLSParameters.Version(rawValue: tls.text("MaxVersion"))
        self.tls.cipherSuites = tls.texts("CipherSuites").compactMap { CipherSuite(rawValue: $0) }
        self.certificates = tls.list("Certificates").map {
            ($0.has("Kind") ? $0.text("Kind") : ConfigEntry.Kind.inlineCertificate.rawValue, $0.text("Name"))
        }
        self.servedCertificate = ServedCertificate(fields)
        self.override = TokenRequirement(fields.object("Override"))
        self.default = TokenRequirement(fields.object("Default"))
    }
}

extension [GatewayListener] {
    /// What is wrong with the routes of listeners that share a port.
    fileprivate func problems(of gateway: String, _ requests: [HTTPRoute], _ connections: [TCPRoute]) -> [String] {
        let rivals = connections.bound(to: self, of: gateway)
        var problems = rivals.dropFirst().map { route in
            "the tcp-route \(quote(route.name)) gets no connections: \(quote(rivals[0].name)) has the same port"
        }
        for route in requests
        where self.contains(where: {
            $0.isHTTP && route.parents.includes($0, of: gateway) && !route.hosts(at: $0).isEmpty
        }) {
            if let problem = route.problem { problems.append("in the http-route \(quote(route.name)), \(problem)") }
        }
        return problems
    }

    /// Nil if no route is bound.
    fileprivate func usage(
        of gateway: String, _ requests: [HTTPRoute], _ connections: [TCPRoute], _ order: inout RuleOrder,
        _ problems: inout [String]
    ) -> APIGateway.Usage? {
        if self.first?.isHTTP == false {
            return connections.bound(to: self, of: gateway).first?.service.map { .connections($0) }
        }
        let hosts: [APIGateway.Host] = self.hosts(of: gateway, requests, &order, &problems)
        return hosts.isEmpty ? nil : .requests(hosts)
    }
}
