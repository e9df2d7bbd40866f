import Units

// What an `api-gateway`, its routes and its certificates may contain. `APIGateway.swift` and `GatewayRoutes.swift` read them.

extension ConfigEntry.Kind {
    private static let certificates = EntryField.list(
        "Certificates",
        EntryField.text("Kind").checked(.oneOf(["inline-certificate", "file-system-certificate"])),
        EntryField.text("Name").checked(.required),
        EntryField.text("SectionName").checked(.text { _ in "must be empty: certificates have no sections" }))

    static let apiGatewayFields: [EntryField] = [
        EntryField.list(
            "Listeners", EntryField.text("Name", "Hostname"), EntryField.integers("Port").always.checked(.port),
            EntryField.text("Protocol").always.checked(.oneOf(["http", "tcp"]), .required),
            EntryField.object(
                "TLS", certificates, sds,
                EntryField.text("MinVersion", "MaxVersion").checked(.tlsVersion), EntryField.texts("CipherSuites")),
            EntryField.object("Override", jwt),
            EntryField.object("Default", jwt)
        ).always,
        EntryField.object("Defaults", limits, passiveHealthCheck),
        EntryField.anything("Status"),
    ].flatMap { $0 }

    private static let filters = EntryField.object(
        "Filters",
        EntryField.list("Headers", EntryField.textMap("Add"), EntryField.textMap("Set"), EntryField.texts("Remove")),
        EntryField.object("URLRewrite", EntryField.text("Path")),
        EntryField.object(
            "RetryFilter", EntryField.integers("NumRetries").keptZero, EntryField.texts("RetryOn"),
            EntryField.integerList("RetryOnStatusCodes"), EntryField.flags("RetryOnConnectFailure")),
        EntryField.object("TimeoutFilter", EntryField.signedDurations("RequestTimeout", "IdleTimeout")), jwt)

    private static let responseFilters = EntryField.object(
        "ResponseFilters",
        EntryField.list("Headers", EntryField.textMap("Add"), EntryField.textMap("Set"), EntryField.texts("Remove")))

    private static let parents = EntryField.list(
        "Parents", EntryField.text("Kind").checked(.oneOf(["api-gateway"])), EntryField.text("Name").checked(.required),
        EntryField.text("SectionName"))

    static let httpRouteFields: [EntryField] = [
        parents, EntryField.texts("Hostnames"),
        EntryField.list(
            "Rules",
            EntryField.list(
                "Matches", EntryField.object("Path", EntryField.text("Match", "Value")),
                EntryField.list("Headers", EntryField.text("Match", "Name", "Value")),
                EntryField.list(
                    "Query", EntryField.text("Match"), EntryField.text("Name").checked(.required),
                    EntryField.text("Value")),
                EntryField.text("Method")), filters,
            responseFilters,
            EntryField.list(
                "Services", EntryField.text("Name").always.checked(.required),
                EntryField.integers("Weight").keptZero.checked(.range(0...1_000_000)), filters, responseFilters,
                EntryField.object("Limits", limits, passiveHealthCheck))),
        EntryField.anything("Status"),
    ].flatMap { $0 }

    static let tcpRouteFields: [EntryField] = [
        parents, EntryField.list("Services", EntryField.text("Name").always.checked(.required)),
        EntryField.anything("Status"),
    ].flatMap { $0 }

    static let inlineCertificateFields = EntryField.text("Certificate", "PrivateKey").always

    static let certificateFileFields = inlineCertificateFields.checked(
        .text { $0.hasPrefix("/") ? nil : "must be the path of a file, beginning with '/'" })
}

// MARK: - Further checks

extension EntryChecks {
    mutating func apiGateway(_ fields: EntryFields) {
        var names: Set<String> = []
        var ports: [Int: (isHTTP: Bool, usesTLS: Bool, hosts: Set<String>)] = [:]
        for (place, fields) in fields.list("Listeners").enumerated() {
            let path = "Listeners[\(place)]."
            let listener = GatewayListener(fields)
            let isName = listener.name.utf8.allSatisfy { byte in
                byte == 0x2D || (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
            }
            self.demand(isName, path + "Name", "\(quote(listener.name)) must only contain letters, digits and dashes")
            self.demand(
                names.insert(listener.name).inserted, path + "Name", "\(quote(listener.name)) is there twice")
            self.demand(
                listener.host == "*" || Self.isPlainHost(listener.host), path + "Hostname",
                "\(quote(listener.host)) must be a valid DNS hostname, or begin with '*.'")
            for name in ["Override", "Default"] {
                self.demand(
                    listener.isHTTP || !fields.object(name).has("JWT"), "\(path)\(name).JWT", "needs the protocol http")
            }
            self.gatewayTLS(fields.object("TLS"), listener, at: path + "TLS.")
            self.sds(listener.servedCertificate, of: fields, at: path)
            guard var known = ports[listener.port] else {
                ports[listener.port] = (listener.isHTTP, listener.usesTLS, [listener.host])
                continue
            }
            self.demand(
                known.isHTTP == listener.isHTTP, path + "Protocol",
                "port \(listener.port) has another protocol in another listener")
            self.demand(
                known.usesTLS == listener.usesTLS, path + "TLS",
                "only some of the listeners at port \(listener.port) have it")
            self.demand(
                known.hosts.insert(listener.host).inserted, path + "Hostname",
                "port \(listener.port) has another listener for \(quote(listener.host))")
            ports[listener.port] = known
        }
    }

    private mutating func gatewayTLS(_ fields: EntryFields, _ listener: GatewayListener, at path: String) {
        if let minimum = listener.tls.minimum, let maximum = listener.tls.maximum {
            self.demand(minimum <= maximum, path + "MinVersion", "is above MaxVersion")
        }
        for (place, name) in fields.texts("CipherSuites").enumerated() {
            self.demand(
                CipherSuite(rawValue: name) != nil, "\(path)CipherSuites[\(place)]", "\(quote(name)) is unknown")
        }
    }

    private static func isPlainHost(_ host: String) -> Bool { !host.contains(":") && self.isHost(host) }

    // MARK: - Routes

    mutating func tcpRoute(_ fields: EntryFields) {
        self.demand(fields.list("Services").count <= 1, "Services", "tcp-route currently only supports one service")
    }

    mutating func httpRoute(_ fields: EntryFields) {
        for (place, host) in fields.texts("Hostnames").enumerated() {
            self.demand(
                IngressGateway.name(ofHost: host) != "*" && Self.isHost(host), "Hostnames[\(place)]",
                "\(quote(host)) must be a valid DNS hostname, or begin with '*.'")
        }
        for (place, rule) in fields.list("Rules").enumerated() { self.rule(rule, at: "Rules[\(place)].") }
    }

    private mutating func rule(_ rule: EntryFields, at path: String) {
        for (place, match) in rule.list("Matches").enumerated() { self.match(match, at: "\(path)Matches[\(place)].") }
        let services = rule.list("Services")
        self.filters(of: rule, at: path)
        for (place, service) in services.enumerated() {
            let path = "\(path)Services[\(place)]."
            self.filters(of: service, at: path)
            for name in ["RetryFilter", "TimeoutFilter", "JWT"] {
                self.check(
                    .notOffered("set it for the whole rule"), name, of: service.object("Filters"), at: path + "Filters."
                )
            }
        }
    }

    private mutating func filters(of fields: EntryFields, at path: String) {
        let filters = fields.object("Filters")
        let rewrite = filters.object("URLRewrite").text("Path")
        self.line(rewrite, at: path + "Filters.URLRewrite.Path")
        self.rewrite(rewrite, at: path + "Filters.URLRewrite.Path")
        self.retries(filters.object("RetryFilter"), at: path + "Filters.RetryFilter ")
        for name in ["Filters", "ResponseFilters"] {
            for (place, changes) in fields.object(name).list("Headers").enumerated() {
                self.headerChanges(changes, at: "\(path)\(name).Headers[\(place)]")
            }
        }
    }

    private mutating func match(_ fields: EntryFields, at path: String) {
        let kind = fields.object("Path").text("Match")
        self.value(of: fields.object("Path"), ["exact", "prefix", "regex"], at: path + "Path.")
        if kind == "exact" || kind == "prefix" {
            let text = fields.object("Path").text("Value")
            self.demand(text.hasPrefix("/"), path + "Path.Value", "must begin with '/', not \(quote(text))")
        }
        for (place, header) in fields.list("Headers").enumerated() {
            let path = "\(path)Headers[\(place)]."
            self.value(of: header, ["exact", "prefix", "suffix", "present", "regex"], at: path)
            self.demand(
                isHeaderName(header.text("Name")), path + "Name", "\(quote(header.text("Name"))) is no header's name")
        }
        for (place, parameter) in fields.list("Query").enumerated() {
            self.value(of: parameter, ["exact", "present", "regex"], at: "\(path)Query[\(place)].")
        }
        let method = fields.text("Method")
        self.demand(
            method.isEmpty || Self.methods.contains(method.uppercased()), path + "Method",
            "\(quote(method)) is no method, such as \"GET\"")
    }

    private mutating func value(of fields: EntryFields, _ kinds: [String], at path: String) {
        self.check(.oneOf(kinds), "Match", of: fields, at: path)
        self.line(fields.text("Value"), at: path + "Value")
        self.demand(
            fields.has("Match") || !fields.has("Value"), path + "Match",
            "is required with a Value: one of \(kinds.joined(separator: ", "))")
        // Envoy would refuse all routes of the port.
        self.demand(
            fields.has("Value") || !["prefix", "suffix", "regex"].contains(fields.text("Match")), path + "Value",
            "is required")
        if fields.text("Match") == "regex" { self.check(.expression, "Value", of: fields, at: path) }
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func apiGateway(_ fields: EntryFields) {
        var first: [Int: TLSParameters] = [:]
        for (place, fields) in fields.list("Listeners").enumerated() {
            let (path, listener) = ("Listeners[\(place)].", GatewayListener(fields))
            self.note(!listener.isHTTP && listener.host != "*", path + "Hostname", "it needs the protocol http")
            self.note(
                listener.lacksCertificate, path + "TLS",
                "it names no Certificates, so the port stays closed")
            self.note(
                listener.tls.minimum == .v1_3 && !listener.tls.cipherSuites.isEmpty, path + "TLS.CipherSuites",
                "they can't be chosen for TLSv1_3")
            if let tls = first[listener.port], tls != listener.tls {
                self.note(
                    ["MinVersion", "MaxVersion", "CipherSuites"], of: fields.object("TLS"), at: path + "TLS.",
                    "the first listener at port \(listener.port) decides")
            }
            if first[listener.port] == nil { first[listener.port] = listener.tls }
        }
    }

    mutating func httpRoute(_ fields: EntryFields) {
        for (place, host) in fields.texts("Hostnames").enumerated() {
            self.note(host.contains(":"), "the port in Hostnames[\(place)]", "choose a listener with SectionName")
        }
        for (place, rule) in fields.list("Rules").enumerated() {
            let (path, services) = ("Rules[\(place)].", rule.list("Services"))
            if case let retries = rule.object("Filters").object("RetryFilter"), retries.hasZeroRetries {
                self.note(
                    ["RetryOn", "RetryOnStatusCodes"], of: retries, at: path + "Filters.RetryFilter.", "NumRetries is 0"
                )
            }
            if services.count == 1, services[0].object("Filters").has("URLRewrite") {
                self.note(
                    ["URLRewrite"], of: rule.object("Filters"), at: path + "Filters.", "that of the service counts")
            }
            for (place, match) in rule.list("Matches").enumerated() {
                for name in ["Headers", "Query"] {
                    for (inner, test) in match.list(name).enumerated() where test.text("Match") == "present" {
                        self.note(
                            ["Value"], of: test, at: "\(path)Matches[\(place)].\(name)[\(inner)].",
                            "the Match \"present\" takes any value")
                    }
                }
            }
        }
    }
}
