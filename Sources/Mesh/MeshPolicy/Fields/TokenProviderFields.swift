import HCL
import Units

// What a `jwt-provider` may contain. `TokenProvider` reads it.

extension ConfigEntry.Kind {
    static let jwtProviderFields: [EntryField] = [
        EntryField.object(
            "JSONWebKeySet",
            EntryField.object("Local", EntryField.text("JWKS").checked(.keySet), EntryField.text("Filename")),
            EntryField.object(
                "Remote", EntryField.text("URI").checked(.webURL), EntryField.integers("RequestTimeoutMs"),
                EntryField.durations("CacheDuration"), EntryField.flags("FetchAsynchronously", "UseSNI"),
                EntryField.object(
                    "RetryPolicy", EntryField.integers("NumRetries"),
                    EntryField.object("RetryPolicyBackOff", EntryField.durations("BaseInterval", "MaxInterval"))),
                EntryField.object(
                    "JWKSCluster", EntryField.text("DiscoveryType"), EntryField.durations("ConnectTimeout"),
                    EntryField.object(
                        "TLSCertificates",
                        EntryField.object(
                            "CaCertificateProviderInstance", EntryField.text("InstanceName", "CertificateName")
                        ).checked(.notOffered("use TrustedCA")),
                        EntryField.object(
                            "TrustedCA",
                            EntryField.text("Filename"),
                            EntryField.text("EnvironmentVariable").checked(
                                .notOffered("agents ask the provider, not proxies. Use Filename or InlineString")),
                            EntryField.text("InlineString"), EntryField.text("InlineBytes").checked(.certificates)
                        ))))),
        EntryField.text("Issuer"), EntryField.texts("Audiences"),
        EntryField.list(
            "Locations",
            EntryField.object(
                "Header", EntryField.text("Name").checked(.required, .headerName), EntryField.text("ValuePrefix"),
                EntryField.flags("Forward")),
            EntryField.object("QueryParam", EntryField.text("Name").checked(.required)),
            EntryField.object("Cookie", EntryField.text("Name").checked(.required))),
        EntryField.object(
            "Forwarding", EntryField.text("HeaderName").checked(.headerName),
            EntryField.flags("PadForwardPayloadHeader")),
        EntryField.integers("ClockSkewSeconds").checked(.notNegative),
        EntryField.object("CacheConfig", EntryField.integers("Size").checked(.notNegative)),
    ].flatMap { $0 }
}

extension FieldRule {
    fileprivate static let webURL = FieldRule.that("must begin with https:// or http://") { name, remote in
        ["https://", "http://"].contains { remote.text(name).asciiLowercased.hasPrefix($0) }
    }

    fileprivate static let keySet = FieldRule.text { text in
        let keys = TokenProvider.decodedText(text).flatMap {
            try? HCLDocument.parse(Array($0.utf8), syntax: .json, file: "JWKS").fields
        }
        return keys == nil ? "must be a JSON Web Key Set in Base64" : nil
    }

    fileprivate static let certificates = FieldRule.text {
        TokenProvider.decodedText($0) == nil ? "must be certificates in PEM, in Base64" : nil
    }
}

// MARK: - Further checks

extension EntryChecks {
    mutating func tokenProvider(_ fields: EntryFields) {
        let set = fields.object("JSONWebKeySet")
        let (local, remote) = (set.object("Local"), set.object("Remote"))
        self.demand(local.isEmpty != remote.isEmpty, "JSONWebKeySet", "exactly one of Local and Remote must be set")
        self.demand(
            local.isEmpty || local.has("JWKS") != local.has("Filename"), "JSONWebKeySet.Local",
            "exactly one of JWKS and Filename must be set")
        for (place, location) in fields.list("Locations").enumerated() {
            self.demand(
                ["Header", "QueryParam", "Cookie"].count { location.has($0) } == 1, "Locations[\(place)]",
                "exactly one of Header, QueryParam and Cookie must be set")
        }
    }
}

// MARK: - Settings without effect

extension UnusedSettings {
    mutating func tokenProvider(_ fields: EntryFields) {
        let (remote, path) = (fields.object("JSONWebKeySet").object("Remote"), "JSONWebKeySet.Remote.")
        let why = "agents fetch the keys, with their own time limits and retries"
        self.note(["RequestTimeoutMs", "RetryPolicy"], of: remote, at: path, why)
        self.note(
            ["DiscoveryType", "ConnectTimeout"], of: remote.object("JWKSCluster"), at: path + "JWKSCluster.", why)
        if case .written("")? = TokenProvider.Keys(fields.object("JSONWebKeySet")) {
            self.note(true, "JSONWebKeySet.Local.JWKS", "it has no list \"keys\", so every token is refused")
        }
        let forwarding = fields.object("Forwarding")
        if !forwarding.has("HeaderName") {
            self.note(["PadForwardPayloadHeader"], of: forwarding, at: "Forwarding.", "it needs a HeaderName")
        }
    }
}
