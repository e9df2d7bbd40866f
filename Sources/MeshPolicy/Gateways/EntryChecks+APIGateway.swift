import Units

// The validation of API gateways, their routes and certificates.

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
            self.port("Port", of: fields, at: path)
            self.oneOf(["http", "tcp"], "Protocol", of: fields, at: path)
            self.demand(fields.has("Protocol") && !fields.text("Protocol").isEmpty, path + "Protocol", "is required")
            self.demand(
                listener.host == "*" || Self.isPlainHost(listener.host), path + "Hostname",
                "\(quote(listener.host)) must be a valid DNS hostname, or begin with '*.'")
            for name in ["Override", "Default"] {
                self.tokens(of: fields.object(name), at: "\(path)\(name).")
                self.demand(
                    listener.isHTTP || !fields.object(name).has("JWT"), "\(path)\(name).JWT", "needs the protocol http")
            }
            self.gatewayTLS(fields.object("TLS"), listener, at: path + "TLS.")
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
        self.notOffered("SDS", of: fields, at: path, "name the certificates instead")
        for (place, certificate) in fields.list("Certificates").enumerated() {
            let path = "\(path)Certificates[\(place)]."
            self.oneOf(["inline-certificate", "file-system-certificate"], "Kind", of: certificate, at: path)
            self.demand(certificate.has("Kind"), path + "Kind", "is required")
            self.demand(certificate.has("Name"), path + "Name", "is required")
            self.demand(
                !certificate.has("SectionName"), path + "SectionName", "must be empty: certificates have no sections")
        }
        for name in ["MinVersion", "MaxVersion"] {
            self.oneOf(["TLS_AUTO", "TLSv1_2", "TLSv1_3"], name, of: fields, at: path)
        }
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

    private mutating func parents(_ fields: EntryFields) {
        for (place, parent) in fields.list("Parents").enumerated() {
            let path = "Parents[\(place)]."
            self.oneOf(["api-gateway"], "Kind", of: parent, at: path)
            self.demand(parent.has("Name"), path + "Name", "is required")
        }
    }

    mutating func tcpRoute(_ fields: EntryFields) {
        self.parents(fields)
        let services = fields.list("Services")
        self.demand(services.count <= 1, "Services", "tcp-route currently only supports one service")
        for service in services { self.demand(!service.text("Name").isEmpty, "Services[0].Name", "is required") }
    }

    mutating func httpRoute(_ fields: EntryFields) {
        self.parents(fields)
        for (place, host) in fields.texts("Hostnames").enumerated() {
            self.demand(
                host != "*" && Self.isPlainHost(host), "Hostnames[\(place)]",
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
            self.demand(!service.text("Name").isEmpty, path + "Name", "is required")
            self.demand(
                (0...10_000).contains(service.integer("Weight") ?? 0), path + "Weight",
                "must be a number from 0 to 10000")
            self.filters(of: service, at: path)
            for name in ["RetryFilter", "TimeoutFilter", "JWT"] {
                self.notOffered(name, of: service.object("Filters"), at: path + "Filters.", "set it for the whole rule")
            }
            if services.count > 1 {
                self.notOffered(
                    "URLRewrite", of: service.object("Filters"), at: path + "Filters.", "set it for the whole rule")
            }
        }
    }

    private mutating func filters(of fields: EntryFields, at path: String) {
        let filters = fields.object("Filters")
        self.tokens(of: filters, at: path + "Filters.")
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
            let path = "\(path)Query[\(place)]."
            self.value(of: parameter, ["exact", "present", "regex"], at: path)
            self.demand(!parameter.text("Name").isEmpty, path + "Name", "is required")
        }
        let method = fields.text("Method")
        self.demand(
            method.isEmpty || Self.methods.contains(method.uppercased()), path + "Method",
            "\(quote(method)) is no method, such as \"GET\"")
    }

    private mutating func value(of fields: EntryFields, _ kinds: [String], at path: String) {
        self.oneOf(kinds, "Match", of: fields, at: path)
        self.line(fields.text("Value"), at: path + "Value")
        self.demand(
            fields.has("Match") || !fields.has("Value"), path + "Match",
            "is required with a Value: one of \(kinds.joined(separator: ", "))")
        // Envoy would refuse all routes of the port.
        self.demand(
            fields.has("Value") || !["prefix", "suffix", "regex"].contains(fields.text("Match")), path + "Value",
            "is required")
        if fields.text("Match") == "regex" { self.expression("Value", of: fields, at: path) }
    }

    // MARK: - Certificates

    mutating func certificateFiles(_ fields: EntryFields) {
        for name in ["Certificate", "PrivateKey"] {
            self.demand(fields.text(name).hasPrefix("/"), name, "must be the path of a file, beginning with '/'")
        }
    }
}
