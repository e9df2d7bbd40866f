import HCL
import Units

// What an `ingress-gateway` and a `terminating-gateway` may contain. `IngressGateway` and `TerminatingGateway` read them.

extension ConfigEntry.Kind {
    static let sds = EntryField.object("SDS", EntryField.text("ClusterName", "CertResource"))

    private static let ingressTLS = EntryField.object(
        "TLS", EntryField.flags("Enabled").always, sds, tlsRange)

    static let ingressFields: [EntryField] = [
        ingressTLS.always,
        EntryField.object("Defaults", limits, passiveHealthCheck),
        EntryField.list(
            "Listeners", EntryField.integers("Port").always.checked(.port), EntryField.text("Protocol").always,
            ingressTLS,
            EntryField.list(
                "Services", EntryField.text("Name").always, EntryField.texts("Hosts").always,
                EntryField.object("TLS", sds), headerChanges("RequestHeaders"),
                headerChanges("ResponseHeaders"),
                limits, passiveHealthCheck
            ).always
        ).always,
    ].flatMap { $0 }

    static let terminatingFields = EntryField.list(
        "Services", EntryField.text("Name").always, EntryField.text("CAFile", "CertFile", "KeyFile", "SNI"),
        EntryField.flags("DisableAutoHostRewrite"))

    /// The default protocol of a listener is TCP.
    static func completedIngress(_ fields: [HCLField]) -> [HCLField] {
        fields.map { field in
            guard field.name == "Listeners", case .list(let listeners) = field.value.content else { return field }
            let completed = listeners.map { listener in
                HCLValue(
                    .object(
                        (listener.fields ?? []).map { part in
                            guard part.name == "Protocol" else { return part }
                            let text = EntryFields(listener).text("Protocol").asciiLowercased
                            return HCLField(part.name, HCLValue(.text(text.isEmpty ? "tcp" : text)))
                        }))
            }
            return HCLField(field.name, HCLValue(.list(completed)))
        }
    }
}

// MARK: - Further checks

extension EntryChecks {
    /// The error texts are Consul's.
    mutating func terminating(_ fields: EntryFields) {
        var names: Set<String> = []
        for service in fields.list("Services") {
            let name = service.text("Name")
            self.demand(!name.isEmpty, "", "Service name cannot be blank.")
            self.demand(
                names.insert(name).inserted, "",
                "Service \(quote(name)) was specified more than once within a namespace")
            let (certificate, key) = (!service.text("CertFile").isEmpty, !service.text("KeyFile").isEmpty)
            self.demand(
                certificate == key && (!certificate || !service.text("CAFile").isEmpty), "",
                "Service \(quote(name)) must have a CertFile, CAFile, and KeyFile specified for TLS origination")
        }
    }

    mutating func ingress(_ fields: EntryFields) {
        self.tls(fields.object("TLS"), at: "TLS.")
        var ports: Set<Int> = []
        for (place, listener) in fields.list("Listeners").enumerated() {
            let path = "Listeners[\(place)]."
            let port = listener.integer("Port") ?? 0
            self.demand(ports.insert(port).inserted, path + "Port", "port \(port) declared on two listeners")
            let text = listener.text("Protocol")
            self.demand(
                ServiceProtocol(rawValue: text) != nil, path + "Protocol",
                "protocol must be 'tcp', 'http', 'http2', or 'grpc'. '\(text)' is an unsupported protocol")
            self.tls(listener.object("TLS"), at: path + "TLS.")
            self.services(of: listener, isHTTP: text != "tcp", port, at: path)
            self.sds(of: listener, in: fields, at: path)
        }
    }

    private mutating func sds(of listener: EntryFields, in gateway: EntryFields, at path: String) {
        let (services, own): ([EntryFields], ServedCertificate?) = (listener.list("Services"), .init(listener, gateway))
        // A listener may name only the cluster, for its services or for the gateway's certificate.
        if own?.cluster == "" || own == nil && !services.contains(where: \.namesSDS) {
            self.sds(own, of: listener, at: listener.namesSDS ? path : "")
        }
        for (place, service) in services.enumerated() where service.namesSDS {
            let (path, hosts): (String, [String]) = ("\(path)Services[\(place)].", service.texts("Hosts"))
            self.sds(ServedCertificate(service, listener, gateway), of: service, at: path)
            self.demand(
                !hosts.isEmpty && !hosts.contains("*"), path + "TLS.SDS",
                "needs Hosts other than \"*\": the client's server name selects the certificate")
        }
    }

    private mutating func services(of listener: EntryFields, isHTTP: Bool, _ port: Int, at path: String) {
        let services = listener.list("Services")
        self.demand(!services.isEmpty, path + "Services", "No service declared for listener with port \(port)")
        self.demand(
            isHTTP || services.count <= 1, path + "Services",
            "Multiple services per listener are only supported for protocol = 'http' (listener on port \(port))")
        var (names, hosts): (Set<String>, Set<String>) = ([], [])
        for (place, service) in services.enumerated() {
            let path = "\(path)Services[\(place)]."
            let name = service.text("Name")
            self.demand(!name.isEmpty, path + "Name", "Service name cannot be blank (listener on port \(port))")
            self.demand(
                isHTTP || name != "*", path + "Name",
                "Wildcard service name is only valid for protocol = 'http' (listener on port \(port))")
            self.demand(
                names.insert(name.asciiLowercased).inserted, path + "Name",
                "Service \(name) cannot be added multiple times (listener on port \(port))")
            self.hosts(of: service, isHTTP: isHTTP, port, &hosts, at: path)
            self.headerChanges(service, isHTTP: isHTTP, at: path)
        }
    }

    private mutating func hosts(
        of service: EntryFields, isHTTP: Bool, _ port: Int, _ known: inout Set<String>, at path: String
    ) {
        let hosts = service.texts("Hosts")
        self.demand(
            hosts.isEmpty || service.text("Name") != "*", path + "Hosts",
            "Associating hosts to a wildcard service is not supported (listener on port \(port))")
        self.demand(
            hosts.isEmpty || isHTTP, path + "Hosts",
            "Associating hosts to a service is not supported for the tcp protocol (listener on port \(port))")
        for (place, host) in hosts.enumerated() {
            let path = "\(path)Hosts[\(place)]"
            self.demand(
                known.insert(host.asciiLowercased).inserted, path,
                "Hosts must be unique within a specific listener (listener on port \(port))")
            self.demand(Self.isHost(host), path, "\(quote(host)) must be a valid DNS hostname, or begin with '*.'")
        }
    }

    /// `*`, or a host name with or without a port. The first label of the name may be `*`.
    static func isHost(_ host: String) -> Bool {
        if host == "*" { return true }
        let host = IngressGateway.name(ofHost: host)
        let name = host.hasPrefix("*.") ? String(host.dropFirst(2)) : host
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        return name.utf8.count <= 253
            && labels.allSatisfy { label in
                (1...63).contains(label.utf8.count) && label.first != "-" && label.last != "-"
                    && label.utf8.allSatisfy { byte in
                        byte == 0x2D || (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
                    }
            }
    }

    mutating func headerChanges(_ service: EntryFields, isHTTP: Bool, at path: String) {
        for name in ["RequestHeaders", "ResponseHeaders"] where !service.object(name).isEmpty {
            self.demand(isHTTP, path + name, "needs a listener of HTTP")
        }
        for name in ["RequestHeaders", "ResponseHeaders"] {
            self.headerChanges(service.object(name), at: "\(path)\(name)")
        }
    }

    mutating func headerChanges(_ changes: EntryFields, at path: String) {
        let texts = changes.textMap("Add").map { ("Add", $0) } + changes.textMap("Set").map { ("Set", $0) }
        for (how, text) in texts.sorted(by: { ($0.0, $0.1.key) < ($1.0, $1.1.key) }) {
            self.header(named: text.key, at: "\(path).\(how)")
            let place = "\(path).\(how)[\(quote(text.key))]"
            let isValue =
                text.value.utf8.count <= 16_384 && !text.value.utf8.contains { [0, 0x0A, 0x0D].contains($0) }
            self.demand(isValue, place, "a header's value is one line of at most 16,384 bytes")
            self.format(text.value, at: place)
        }
        for header in changes.texts("Remove") { self.header(named: header, at: "\(path).Remove") }
    }

    /// If one header name is invalid, Envoy rejects all routes of the listener.
    private mutating func header(named name: String, at path: String) {
        self.demand(isHeaderName(name), path, "\(quote(name)) is no header's name")
        // The host header selects the service, and a caller's identity must come from the certificate only.
        self.demand(
            !["host", "x-forwarded-client-cert"].contains(name.asciiLowercased), path, "\(quote(name)) can't be changed"
        )
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func ingress(_ fields: EntryFields) {
        let (tls, listeners) = (fields.object("TLS"), fields.list("Listeners"))
        let (range, noTLS) = (["TLSMinVersion", "TLSMaxVersion", "CipherSuites"], "TLS is not Enabled")
        let usesSDS: (EntryFields) -> Bool = {
            ServedCertificate($0, fields) != nil || $0.list("Services").contains(where: \.namesSDS)
        }
        if !listeners.contains(where: usesSDS) {
            self.note(["SDS"], of: tls, at: "TLS.", "no listener has a CertResource")
        }
        if !tls.flag("Enabled"), !listeners.contains(where: { $0.object("TLS").flag("Enabled") || usesSDS($0) }) {
            self.note(range, of: tls, at: "TLS.", noTLS)
        }
        let limits = ["MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests", "PassiveHealthCheck"]
        var first: [String: EntryFields] = [:]
        for (place, listener) in listeners.enumerated() {
            let path = "Listeners[\(place)]."
            if !tls.flag("Enabled"), !listener.object("TLS").flag("Enabled"), !usesSDS(listener) {
                self.note(range, of: listener.object("TLS"), at: path + "TLS.", noTLS)
            }
            for (place, service) in listener.list("Services").enumerated() {
                let name = service.text("Name").asciiLowercased
                guard let earlier = first[name] else {
                    first[name] = service
                    continue
                }
                self.note(
                    limits.filter { service.value[$0] != earlier.value[$0] }, of: service,
                    at: "\(path)Services[\(place)].", "the first listener that names \(quote(name)) decides")
            }
        }
    }

    mutating func terminating(_ fields: EntryFields) {
        for (place, service) in fields.list("Services").enumerated() where !service.has("CAFile") {
            self.note(["SNI"], of: service, at: "Services[\(place)].", "without a CAFile, the gateway speaks no TLS")
        }
    }
}
