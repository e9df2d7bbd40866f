import AccessPolicy
import AutoConfig
import Certificates
import Units

// `auto_config` on client agents and on servers, and the names that it and `auto_encrypt` add to the node's certificate.
extension AgentConfiguration {
    fileprivate static let rules = "auto_config.authorization.static"
    private static let extraAddressesMax = 16

    fileprivate mutating func readExtraNames(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        try self.readExtraNames(reader, dns: "auto_encrypt.dns_san", addresses: "auto_encrypt.ip_san")
        if self.introduction != nil {
            try self.readExtraNames(reader, dns: "auto_config.dns_sans", addresses: "auto_config.ip_sans")
        }
        if reader.flag("tls.grpc.use_auto_cert") == false {
            self.warn(reader, "tls.grpc.use_auto_cert", "false has no effect: leave out ports.grpc_tls instead")
        }
    }

    private mutating func warn(_ reader: ConfigurationReader, _ key: String, _ text: String) {
        self.warnings.append("\(reader.origins[key].map { "\($0): " } ?? "")\(key): \(text)")
    }

    fileprivate mutating func readJoinJWT(
        _ reader: ConfigurationReader, _ machine: Machine
    ) throws(AgentConfigurationError) {
        let key = "auto_config.enabled"
        guard let isEnabled = reader.flag(key) else {
            for name in ["intro_token", "intro_token_file", "server_addresses", "dns_sans", "ip_sans"]
            where reader.tree.value(at: "auto_config.\(name)") != nil {
                self.warn(reader, "auto_config.\(name)", "has no effect without \(key)")
            }
            return
        }
        guard isEnabled else { return }
        if self.server {
            throw .invalid(key: key, why: "is only for client agents: a server needs a join token", place: nil)
        }
        func text(_ name: String) -> String? {
            ["tls.internal_rpc.\(name)", "tls.defaults.\(name)", name].compactMap { reader.text($0) }.first
        }
        let files = JoinJWTFiles(
            token: reader.text("auto_config.intro_token").map { Secret($0) },
            tokenFile: reader.text("auto_config.intro_token_file"),
            authority: text("ca_file"), authorityFolder: text("ca_path"))
        if files.authority == nil, files.authorityFolder == nil {
            let why = "needs tls.internal_rpc.ca_file with ca.pem from the data directory of a server"
            self.problems.append(.invalid(key: key, why: why, place: nil))
        }
        if files.token != nil, files.tokenFile != nil {
            self.warn(reader, "auto_config.intro_token_file", "has no effect, because intro_token is set")
        }
        self.introduction = files
        try self.addJoinServers(.init(reader: reader, key: "auto_config.server_addresses", machine: machine))
    }

    /// Adds the items to those of `retry_join`. A wrong one is reported under the key that has it.
    private mutating func addJoinServers(_ input: ConfigurationSetting.Input) throws(AgentConfigurationError) {
        let setting = ConfigurationSetting.servers(\.retryJoin, .hosts)
        var own = AgentConfiguration()
        try setting.store(input, &own)
        if let why = setting.complaint(own) { throw input.invalid(why) }
        self.retryJoin += own.retryJoin
    }

    fileprivate mutating func readAdmission(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        let (key, block) = ("auto_config.authorization.enabled", Self.rules)
        guard reader.flag(key) == true else {
            if reader.flag(key) == nil, reader.tree.value(at: block) != nil {
                self.warn(reader, block, "has no effect without \(key)")
            }
            return
        }
        guard self.server else { throw .invalid(key: key, why: "is only for servers", place: nil) }
        var rules = AdmissionRules()
        rules.assertions = reader.texts("\(block).claim_assertions")
        rules.method.publicKeys = reader.texts("\(block).jwt_validation_pub_keys")
        rules.method.keysURL = reader.text("\(block).jwks_url") ?? ""
        rules.method.discoveryURL = reader.text("\(block).oidc_discovery_url") ?? ""
        for (url, name) in [("jwks_url", "jwks_ca_cert"), ("oidc_discovery_url", "oidc_discovery_ca_cert")] {
            guard let authorities = reader.text("\(block).\(name)") else { continue }
            guard reader.text("\(block).\(url)") != nil else {
                throw .invalid(key: "\(block).\(name)", why: "needs \(url)", place: nil)
            }
            rules.method.authorities = authorities
        }
        rules.method.algorithms = reader.texts("\(block).jwt_supported_algs")
        rules.method.issuer = reader.text("\(block).bound_issuer") ?? ""
        rules.method.audiences = reader.texts("\(block).bound_audiences")
        rules.method.claims = reader.textMap("\(block).claim_mappings")
        rules.method.listClaims = reader.textMap("\(block).list_claim_mappings")
        rules.method.expirationLeeway = try Self.leeway(reader, "\(block).expiration_leeway")
        rules.method.notBeforeLeeway = try Self.leeway(reader, "\(block).not_before_leeway")
        rules.method.clockSkewLeeway = try Self.leeway(reader, "\(block).clock_skew_leeway")
        if let why = rules.complaint { throw .invalid(key: block, why: why, place: nil) }
        for remark in rules.remarks { self.warn(reader, block, remark) }
        self.admission = rules
    }

    /// The leeway in seconds, rounded up. 0 for the default, and -1 for none.
    private static func leeway(_ reader: ConfigurationReader, _ key: String) throws(AgentConfigurationError) -> Int {
        guard let text = reader.text(key) else { return 0 }
        let isNegative = text.hasPrefix("-")
        guard let time = GoDuration.parse(String(text.dropFirst(isNegative ? 1 : 0))) else {
            throw .invalid(key: key, why: GoDuration.complaint(text), place: nil)
        }
        return isNegative ? -1 : Int((time.rawValue + 999_999_999) / 1_000_000_000)
    }

    /// Names that no server would sign are left out with a warning, as Consul leaves out a wrong address.
    private mutating func readExtraNames(
        _ reader: ConfigurationReader, dns: String, addresses: String
    ) throws(AgentConfigurationError) {
        for text in reader.texts(dns) {
            let name = String(text.asciiLowercased.dropLast(text.hasSuffix(".") ? 1 : 0))
            if let why = ServedNames.complaint(
                about: name, of: self.nodeName, role: self.server ? .server : .agent, datacenter: self.datacenter,
                domains: self.domains)
            {
                self.warn(reader, dns, "\(Self.shown(text)) is left out of the certificate: \(why)")
            } else if !self.extraNames.dns.contains(name) {
                self.extraNames.dns.append(name)
            }
        }
        for text in reader.texts(addresses) {
            guard let address = IPAddress(text) else {
                self.warn(
                    reader, addresses, "\(Self.shown(text)) is left out of the certificate: it is not an IP address")
                continue
            }
            if !self.extraNames.addresses.contains(address) { self.extraNames.addresses.append(address) }
        }
        if self.extraNames.dns.count > ServedNames.wishesMax {
            throw .invalid(key: dns, why: "may have \(ServedNames.wishesMax) names", place: nil)
        }
        if self.extraNames.addresses.count > Self.extraAddressesMax {
            throw .invalid(key: addresses, why: "may have \(Self.extraAddressesMax) addresses", place: nil)
        }
    }

    /// A text that is neither a name nor an address may be a misplaced secret.
    private static func shown(_ text: String) -> String {
        text.split { ".:*".contains($0) }.allSatisfy(\.isLabelText) ? "\"\(text)\"" : "an item"
    }

    /// The domains in which this cluster answers DNS questions.
    public var domains: [String] { [self.domain, self.alternativeDomain].filter { !$0.isEmpty } }
}

extension ConfigurationSetting {
    /// The setting for the first key of a block. `take` reads the whole block, and may use the keys that are declared
    /// before it.
    fileprivate static func block(
        _ shape: ConfigurationShape,
        _ take: @escaping @Sendable (Input, inout AgentConfiguration) throws(AgentConfigurationError) -> Void
    ) -> Self {
        Self(shape: shape, store: take, complaint: { _ in nil })
    }
}

extension ConfigurationKeys {
    static let autoConfig: [ConfigurationKey] = introduction + admission + extraNames

    private static let introduction: [ConfigurationKey] = [
        .used(
            "auto_config.enabled",
            .block(.flag) { input, made throws(AgentConfigurationError) in
                try made.readJoinJWT(input.reader, input.machine)
            }, default: "false",
            "this client agent [joins with a JWT](../guides/joining-with-jwt.md), and ignores a join token"),
        .used(
            "auto_config.intro_token", .text,
            "the JWT; `SERAI_INTRO_TOKEN` or `CONSUL_INTRO_TOKEN` in the environment wins over it"),
        .used("auto_config.intro_token_file", .text, "file with the JWT; it is read again for each attempt"),
        .used("auto_config.server_addresses", .texts, "more items for `retry_join`"),
        .used("auto_config.dns_sans", .texts, "the same as `auto_encrypt.dns_san`"),
        .used("auto_config.ip_sans", .texts, "the same as `auto_encrypt.ip_san`"),
    ]

    private static let admission: [ConfigurationKey] = [
        .used(
            "auto_config.authorization.enabled",
            .block(.flag) { input, made throws(AgentConfigurationError) in try made.readAdmission(input.reader) },
            default: "false",
            "this server admits client agents that show a JWT"),
        rule("claim_assertions", .texts, "selectors that must all hold; `${node}` is the agent's name in lower case"),
        rule("claim_mappings", .textMap, "from a claim, or a JSON pointer, to its name below `value`"),
        rule("list_claim_mappings", .textMap, "the same for claims that are lists, below `list`"),
        rule("oidc_discovery_url", .text, "the issuer, which publishes its keys"),
        rule("oidc_discovery_ca_cert", .text, "the CAs of this URL in PEM", default: "the system's"),
        rule("jwks_url", .text, "URL of the keys, in place of `oidc_discovery_url`"),
        rule("jwks_ca_cert", .text, "the CAs of this URL in PEM", default: "the system's"),
        rule("jwt_validation_pub_keys", .texts, "public keys in PEM, in place of a URL"),
        rule("jwt_supported_algs", .texts, "the accepted signatures", default: "`RS256`"),
        rule("bound_issuer", .text, "the claim `iss` must be this"),
        rule("bound_audiences", .texts, "the claim `aud` must contain one of these"),
        rule("expiration_leeway", .text, "a duration: the life of a JWT without `exp`", default: "150s"),
        rule(
            "not_before_leeway", .text, "a duration: how long before `exp` a JWT without `nbf` and `iat` is valid",
            default: "150s"),
        rule("clock_skew_leeway", .text, "a duration: how much clocks may differ; negative for none", default: "60s"),
        .ignored(
            "\(AgentConfiguration.rules).allow_reuse",
            "a JWT is valid until it expires, as in Consul, but never for the name of a live node"),
    ]

    private static func rule(
        _ name: String, _ shape: ConfigurationShape, _ about: String, default standard: String = ""
    ) -> ConfigurationKey {
        .used("\(AgentConfiguration.rules).\(name)", shape, default: standard, about)
    }

    private static let extraNames: [ConfigurationKey] = [
        .used(
            "auto_encrypt.dns_san",
            .block(.texts) { input, made throws(AgentConfigurationError) in try made.readExtraNames(input.reader) },
            "up to 32 [more names](../guides/operations.md#more-names-in-a-certificate) for the node's certificate"),
        .used("auto_encrypt.ip_san", .texts, "up to 16 more IP addresses for it"),
        .used(
            "auto_encrypt.use_mesh_ca", .flag(\.usesMeshCA), default: "false",
            "HTTPS and `ports.grpc_tls` get their certificate from the mesh's CA, as with Consul's `auto_encrypt.tls`; only in Serai"
        ),
        .used(
            "auto_encrypt.allow_tls", .flag(\.signsListeners), default: "false",
            "this server signs such certificates, with any host names outside of the cluster's domain"),
        .used(
            "tls.grpc.use_auto_cert", .flag, default: "true",
            "`ports.grpc_tls` has the node's certificate unless `cert_file` names another one; it can't be turned off"),
    ]
}
