import Units

// The settings of gateways and their routes that have no effect.

extension UnusedSettings {
    mutating func apiGateway(_ fields: EntryFields) {
        var first: [Int: TLSParameters] = [:]
        for (place, fields) in fields.list("Listeners").enumerated() {
            let (path, listener) = ("Listeners[\(place)].", GatewayListener(fields))
            self.note(!listener.isHTTP && listener.host != "*", path + "Hostname", "it needs the protocol http")
            self.note(
                listener.usesTLS && listener.certificates.isEmpty, path + "TLS",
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
        for (place, rule) in fields.list("Rules").enumerated() {
            let (path, services) = ("Rules[\(place)].", rule.list("Services"))
            for (place, service) in services.enumerated() where services.contains(where: { $0.has("Weight") }) {
                self.note(
                    !service.has("Weight"), "\(path)Services[\(place)].Weight",
                    "0 counts as 1. Remove the service if it should get no requests")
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

    mutating func ingress(_ fields: EntryFields) {
        let (tls, listeners) = (fields.object("TLS"), fields.list("Listeners"))
        let (range, noTLS) = (["TLSMinVersion", "TLSMaxVersion", "CipherSuites"], "TLS is not Enabled")
        if !tls.flag("Enabled"), !listeners.contains(where: { $0.object("TLS").flag("Enabled") }) {
            self.note(range, of: tls, at: "TLS.", noTLS)
        }
        let limits = ["MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests", "PassiveHealthCheck"]
        var first: [String: EntryFields] = [:]
        for (place, listener) in listeners.enumerated() {
            let path = "Listeners[\(place)]."
            if !tls.flag("Enabled"), !listener.object("TLS").flag("Enabled") {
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
