import CatalogFilters
import Filter
import Units

// What a `service-resolver` may contain. `ResolverEntry` and `LoadBalancer` read it. The error texts are Consul's, if it has one.

extension ConfigEntry.Kind {
    static let resolverFields: [EntryField] = [
        EntryField.text("DefaultSubset"),
        EntryField.map("Subsets", EntryField.text("Filter"), EntryField.flags("OnlyPassing")),
        EntryField.object(
            "Redirect", EntryField.text("Service", "ServiceSubset", "Datacenter"),
            EntryField.text("Peer").checked(.peerName)
        ).keptEmpty,
        EntryField.map(
            "Failover", EntryField.text("Service", "ServiceSubset"), EntryField.texts("Datacenters"),
            EntryField.list("Targets", EntryField.text("Service", "ServiceSubset", "Datacenter", "Peer")),
            EntryField.object("Policy", EntryField.text("Mode"), EntryField.texts("Regions"))),
        EntryField.signedDurations("ConnectTimeout", "RequestTimeout").shownAsText,
        prioritizeByLocality,
        EntryField.object("LoadBalancer", loadBalancerFields),
    ].flatMap { $0 }

    static let loadBalancerFields: [EntryField] = [
        EntryField.text("Policy"),
        EntryField.object("RingHashConfig", EntryField.integers("MinimumRingSize", "MaximumRingSize")),
        EntryField.object("LeastRequestConfig", EntryField.integers("ChoiceCount")),
        EntryField.list(
            "HashPolicies", EntryField.text("Field", "FieldValue"),
            EntryField.object(
                "CookieConfig", EntryField.flags("Session"), EntryField.durations("TTL"), EntryField.text("Path")),
            EntryField.flags("SourceIP", "Terminal")),
    ].flatMap { $0 }
}

// MARK: - Further checks

extension EntryChecks {
    mutating func resolver(_ fields: EntryFields) {
        let subsets = fields.entries("Subsets")
        for (name, subset) in subsets { self.subset(name, subset) }
        let names = Set(subsets.map(\.name))
        let byDefault = fields.text("DefaultSubset")
        self.demand(
            byDefault.isEmpty || names.contains(byDefault), "",
            "DefaultSubset \(quote(byDefault)) is not a valid subset")
        self.redirect(fields, names)
        for (subset, section) in fields.entries("Failover") {
            self.failover(section, for: subset, names, of: fields.text("Name"))
        }
        for name in ["ConnectTimeout", "RequestTimeout"] {
            let text = fields.text(name)
            self.demand(!text.hasPrefix("-"), "", "Bad \(name) '\(text)', must be >= 0")
        }
        self.loadBalancer(fields.object("LoadBalancer"))
    }

    private mutating func subset(_ name: String, _ fields: EntryFields) {
        self.demand(!name.isEmpty, "", "Subset defined with empty name")
        self.demand(
            name.utf8.count <= 63, "", "Subset \(quote(name)) is invalid: must be non-empty and 63 characters or fewer")
        func isAlphanumeric(_ byte: UInt8?) -> Bool {
            guard let byte else { return false }
            return (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte)
        }
        self.demand(
            isAlphanumeric(name.utf8.first) && isAlphanumeric(name.utf8.last)
                && name.utf8.allSatisfy { isAlphanumeric($0) || $0 == 0x2D }, "",
            "Subset \(quote(name)) is invalid: must be 63 characters or fewer, begin or end with lower case "
                + "alphanumeric characters, and contain lower case alphanumeric characters or '-' in between")
        guard fields.has("Filter") else { return }
        do throws(FilterError) {
            _ = try FilterSchema.health.filter(try FilterExpression(fields.text("Filter")))
        } catch {
            self.demand(false, "", "Filter for subset \(quote(name)) is not a valid expression: \(error.text)")
        }
    }

    // MARK: - Other targets

    private static let notAtPeers: [String] = ["ServiceSubset", "Datacenter"]

    private mutating func redirect(_ fields: EntryFields, _ subsets: Set<String>) {
        guard fields.has("Redirect") else { return }
        let redirect = fields.object("Redirect")
        let (service, subset) = (redirect.text("Service"), redirect.text("ServiceSubset"))
        self.demand(fields.object("Failover").isEmpty, "", "Redirect and Failover cannot both be set")
        self.demand(!redirect.isEmpty, "", "Redirect is empty")
        for name in Self.notAtPeers where redirect.has("Peer") {
            self.demand(!redirect.has(name), "", "Redirect.Peer cannot be set with Redirect.\(name)")
        }
        self.demand(
            subset.isEmpty || !service.isEmpty, "", "Redirect.ServiceSubset defined without Redirect.Service")
        self.demand(
            subset.isEmpty || !Self.isSame(service, fields.text("Name")) || subsets.contains(subset), "",
            "Redirect.ServiceSubset \(quote(subset)) is not a valid subset of \(quote(service))")
    }

    private mutating func failover(
        _ fields: EntryFields, for subset: String, _ subsets: Set<String>, of service: String
    ) {
        let path = "Bad Failover[\(quote(subset))]"
        self.demand(subset == "*" || subsets.contains(subset), "", path + ": not a valid subset")
        let targets = fields.list("Targets")
        let isEmpty = !fields.has("Service") && !fields.has("ServiceSubset") && !fields.has("Datacenters")
        self.demand(
            !isEmpty || !targets.isEmpty, "",
            path + " one of Service, ServiceSubset, Namespace, or Datacenters is required")
        self.demand(
            isEmpty || targets.isEmpty, "",
            path + ".Targets cannot be set together with Service, ServiceSubset, or Datacenters")
        self.spare(fields, subsets, of: service, at: path)
        self.demand(
            !fields.texts("Datacenters").contains(""), "", path + ".Datacenters: found empty datacenter")
        for (place, target) in targets.enumerated() {
            let path = "\(path).Targets[\(place)]"
            self.demand(!target.isEmpty, "", path + " is empty")
            self.check(.peerName, "Peer", of: target, at: path + ".")
            for name in Self.notAtPeers where target.has("Peer") {
                self.demand(!target.has(name), path, "Peer cannot be set with \(name)")
            }
            self.spare(target, subsets, of: service, at: path)
        }
        let policy = fields.object("Policy")
        let inOrder: FieldRule = .notOffered("failover follows the written order")
        if policy.text("Mode") != "sequential" { self.check(inOrder, "Mode", of: policy, at: path + ".Policy.") }
        self.check(inOrder, "Regions", of: policy, at: path + ".Policy.")
    }

    /// The subsets of other services may be written later.
    private mutating func spare(
        _ fields: EntryFields, _ subsets: Set<String>, of service: String, at path: String
    ) {
        let (other, subset) = (fields.text("Service"), fields.text("ServiceSubset"))
        let isOwn = other.isEmpty || Self.isSame(other, service)
        self.demand(
            subset.isEmpty || !isOwn || subsets.contains(subset), "",
            "\(path).ServiceSubset \(quote(subset)) is not a valid subset of \(quote(other))")
    }

    private static func isSame(_ left: String, _ right: String) -> Bool {
        left.asciiLowercased == right.asciiLowercased
    }

    // MARK: - Load balancers

    private mutating func loadBalancer(_ fields: EntryFields) {
        let policy = fields.text("Policy")
        self.demand(
            ["", "random", "round_robin", "least_request", "ring_hash", "maglev"].contains(policy), "",
            "Bad LoadBalancer policy: \(quote(policy)) is not supported")
        for (name, only) in [("RingHashConfig", "ring_hash"), ("LeastRequestConfig", "least_request")] {
            self.demand(
                !fields.has(name) || policy == only, "",
                "Bad LoadBalancer configuration. "
                    + "\(name) specified for incompatible load balancing policy \(quote(policy))")
        }
        self.sizes(fields)
        let hashes = fields.list("HashPolicies")
        self.demand(
            hashes.isEmpty || ["ring_hash", "maglev"].contains(policy), "",
            "Bad LoadBalancer configuration: HashPolicies specified for non-hash-based Policy: \(quote(policy))")
        for (place, hash) in hashes.enumerated() { self.hash(hash, at: "Bad LoadBalancer HashPolicy[\(place)]: ") }
    }

    /// Envoy rejects a cluster with other numbers.
    private mutating func sizes(_ fields: EntryFields) {
        let ring = fields.object("RingHashConfig")
        let largest = 8 * 1024 * 1024
        let sizes = (ring.integer("MinimumRingSize") ?? 0, ring.integer("MaximumRingSize") ?? largest)
        self.demand(
            0 <= sizes.0 && sizes.0 <= sizes.1 && sizes.1 <= largest, "",
            "Bad LoadBalancer configuration. MinimumRingSize and MaximumRingSize must be in order "
                + "and at most \(largest)")
        let choices = fields.object("LeastRequestConfig").integer("ChoiceCount") ?? 2
        self.demand(
            (2...Int(UInt32.max)).contains(choices), "",
            "Bad LoadBalancer configuration. ChoiceCount must be at least 2")
    }

    private mutating func hash(_ fields: EntryFields, at path: String) {
        let (field, value) = (fields.text("Field"), fields.text("FieldValue"))
        self.demand(
            ["", "header", "cookie", "query_parameter"].contains(field), "",
            path + "\(quote(field)) is not a supported field")
        self.demand(
            !fields.flag("SourceIP") || field.isEmpty && value.isEmpty, "",
            path + "SourceIP excludes Field and FieldValue")
        self.demand(fields.flag("SourceIP") || !field.isEmpty, "", path + "one of Field and SourceIP is required")
        self.demand(
            field.isEmpty || !value.isEmpty, "", path + "Field \(quote(field)) was specified without a FieldValue")
        self.demand(
            field != "header" && field != "cookie" || isHeaderName(value), "",
            path + "\(quote(value)) is no \(field)'s name")
        let cookie = fields.object("CookieConfig")
        self.demand(cookie.isEmpty || field == "cookie", "", path + "CookieConfig needs the Field \"cookie\"")
        self.demand(!cookie.flag("Session") || !cookie.has("TTL"), "", path + "a session cookie has no TTL")
        self.demand(
            !cookie.text("Path").utf8.contains { $0 < 0x20 || $0 == 0x7F || $0 == 0x3B }, "",
            path + "CookieConfig.Path contains a semicolon or a control character")
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func resolver(_ fields: EntryFields) {
        if fields.object("Redirect").has("Peer") {
            return self.note(
                ["DefaultSubset", "Subsets", "PrioritizeByLocality"], of: fields, "the peer chooses the instance")
        }
        let target = fields.object("Redirect").text("Service").asciiLowercased
        if target.isEmpty || target == fields.text("Name").asciiLowercased { return }
        self.note(
            ["DefaultSubset", "Subsets", "ConnectTimeout", "RequestTimeout", "PrioritizeByLocality", "LoadBalancer"],
            of: fields,
            "after the Redirect, the service-resolver of \(quote(target)) counts")
    }
}
