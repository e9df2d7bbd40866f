import AccessPolicy
import HTTPAPI
import JSON
import Units

/// `Config` is given back as it was written, with empty values and in the client's spelling. Terraform compares its text.
extension AuthMethod {
    /// The settings that may contain secrets, by their names in small letters. Only `settings` has their texts, which are
    /// sealed or hidden there.
    private var guarded: [String: String] {
        [
            "host": self.settings.host, "jwksurl": self.settings.keysURL,
            "oidcclientsecret": self.settings.clientSecret.exposed,
            "oidcdiscoveryurl": self.settings.discoveryURL, "serviceaccountjwt": self.settings.reviewerToken.exposed,
        ]
    }

    mutating func configure(_ kind: AuthMethodSettings.Kind, _ config: [JSONValue.Field]) throws(AccessRecordError) {
        self.settings = try AuthMethodSettings(kind, config)
        // Of two spellings of a name, the last one counts.
        let counting = Dictionary(config.map { ($0.name.lowercased(), $0) }) { $1 }.values.sorted { $0.name < $1.name }
        if .object(counting) == self.settings.config { return }
        let blanked = Self.replacing(counting, with: self.guarded.mapValues { _ in "" })
        self.writtenConfig = String(decoding: blanked.encoded(), as: UTF8.self)
    }

    var config: JSONValue {
        guard let text = self.writtenConfig, case .object(let fields)? = try? JSONValue.parse(text) else {
            return self.settings.config
        }
        return Self.replacing(fields, with: self.guarded)
    }

    private static func replacing(_ fields: [JSONValue.Field], with texts: [String: String]) -> JSONValue {
        .object(
            fields.map { field in
                guard !field.value.isNull, let text = texts[field.name.lowercased()] else { return field }
                return JSONValue.Field(name: field.name, value: .string(text))
            })
    }
}

/// `Config` of an auth method. Consul accepts a single text instead of a list, and compares names without case.
extension AuthMethodSettings {
    private static let ofJWT: Set<String> = [
        "BoundAudiences", "BoundIssuer", "ClaimMappings", "ClockSkewLeeway", "ExpirationLeeway", "JWKSCACert",
        "JWKSURL", "JWTSupportedAlgs", "JWTValidationPubKeys", "ListClaimMappings", "NotBeforeLeeway",
        "OIDCDiscoveryCACert", "OIDCDiscoveryURL",
    ]
    private static let ofOIDC = ofJWT.union([
        "AllowedRedirectURIs", "OIDCACRValues", "OIDCClientID", "OIDCClientSecret", "OIDCClientUsePKCE", "OIDCScopes",
        "VerboseOIDCLogging",
    ])
    private static let ofKubernetes: Set<String> = ["CACert", "Host", "ServiceAccountJWT"]

    fileprivate init(_ kind: Kind, _ config: [JSONValue.Field]) throws(AccessRecordError) {
        self.init()
        self.kind = kind
        let known =
            switch kind {
            case .jwt: Self.ofJWT
            case .oidc: Self.ofOIDC
            case .kubernetes: Self.ofKubernetes
            }
        let unknown: [String] = JSONValue.object(config).setFields(besides: Array(known))
        if !unknown.isEmpty {
            throw .undecodable(
                "1 error(s) decoding:\n\n* '' has invalid keys: \(unknown.sorted().joined(separator: ", "))")
        }
        do throws(JSONError) {
            let names: Set<String> = Set(known.map { $0.lowercased() })
            try self.read(JSONFields(config.filter { names.contains($0.name.lowercased()) }))
        } catch {
            throw .undecodable(error.text)
        }
    }

    private mutating func read(_ fields: JSONFields) throws(JSONError) {
        self.keysURL = try fields.string("JWKSURL")
        self.discoveryURL = try fields.string("OIDCDiscoveryURL")
        self.publicKeys = try fields.oneOrMore("JWTValidationPubKeys")
        for name in ["JWKSCACert", "OIDCDiscoveryCACert", "CACert"] { self.authorities += try fields.string(name) }
        self.algorithms = try fields.oneOrMore("JWTSupportedAlgs")
        self.issuer = try fields.string("BoundIssuer")
        self.audiences = try fields.oneOrMore("BoundAudiences")
        self.expirationLeeway = try fields.leeway("ExpirationLeeway")
        self.notBeforeLeeway = try fields.leeway("NotBeforeLeeway")
        self.clockSkewLeeway = try fields.leeway("ClockSkewLeeway")
        self.claims = try fields.stringMap("ClaimMappings")
        self.listClaims = try fields.stringMap("ListClaimMappings")
        self.clientID = try fields.string("OIDCClientID")
        self.clientSecret = Secret(try fields.string("OIDCClientSecret"))
        self.redirectURLs = try fields.oneOrMore("AllowedRedirectURIs")
        self.scopes = try fields.oneOrMore("OIDCScopes")
        self.classes = try fields.oneOrMore("OIDCACRValues")
        self.host = try fields.string("Host")
        self.reviewerToken = Secret(try fields.string("ServiceAccountJWT"))
        let (keys, discovery) = (try fields.string("JWKSCACert"), try fields.string("OIDCDiscoveryCACert"))
        if !keys.isEmpty, self.keysURL.isEmpty {
            throw JSONError("'JWKSCACert' should not be set unless 'JWKSURL' is set")
        }
        if !discovery.isEmpty, self.discoveryURL.isEmpty {
            throw JSONError("'OIDCDiscoveryCACert' should not be set unless 'OIDCDiscoveryURL' is set")
        }
    }

    /// The settings as clients write them, without those that are not set.
    fileprivate var config: JSONValue {
        let authority =
            switch self.kind {
            case .jwt: self.keysURL.isEmpty ? "OIDCDiscoveryCACert" : "JWKSCACert"
            case .oidc: "OIDCDiscoveryCACert"
            case .kubernetes: "CACert"
            }
        let texts = [
            (authority, self.authorities), ("BoundIssuer", self.issuer), ("Host", self.host), ("JWKSURL", self.keysURL),
            ("OIDCClientID", self.clientID), ("OIDCClientSecret", self.clientSecret.exposed),
            ("OIDCDiscoveryURL", self.discoveryURL), ("ServiceAccountJWT", self.reviewerToken.exposed),
        ]
        let lists = [
            ("AllowedRedirectURIs", self.redirectURLs), ("BoundAudiences", self.audiences),
            ("JWTSupportedAlgs", self.algorithms), ("JWTValidationPubKeys", self.publicKeys),
            ("OIDCACRValues", self.classes), ("OIDCScopes", self.scopes),
        ]
        let leeways = [
            ("ClockSkewLeeway", self.clockSkewLeeway), ("ExpirationLeeway", self.expirationLeeway),
            ("NotBeforeLeeway", self.notBeforeLeeway),
        ]
        var fields: [JSONValue.Field] = []
        for (name, text) in texts where !text.isEmpty { fields.append(.init(name: name, value: .string(text))) }
        for (name, list) in lists where !list.isEmpty {
            fields.append(.init(name: name, value: .array(list.map { .string($0) })))
        }
        for (name, map) in [("ClaimMappings", self.claims), ("ListClaimMappings", self.listClaims)] where !map.isEmpty {
            let pairs = map.sorted { $0.key < $1.key }.map { JSONValue.Field(name: $0.key, value: .string($0.value)) }
            fields.append(.init(name: name, value: .object(pairs)))
        }
        for (name, seconds) in leeways where seconds != 0 {
            let text = seconds < 0 ? "-1s" : GoDuration.format(.seconds(UInt64(seconds)))
            fields.append(.init(name: name, value: .string(text)))
        }
        return .object(fields.sorted { $0.name < $1.name })
    }
}

extension AccessRecordError {
    fileprivate static func undecodable(_ text: String) -> AccessRecordError {
        AccessRecordError("Invalid Auth Method: error decoding config: \(text)")
    }
}

extension JSONFields {
    fileprivate func oneOrMore(_ name: String) throws(JSONError) -> [String] {
        if case .string(let text)? = self[name] { return text.isEmpty ? [] : [text] }
        return try self.strings(name)
    }

    /// Seconds; negative for none. The value is a duration as text, or a number. Consul takes numbers as nanoseconds, but its
    /// documentation speaks of seconds, so a number of less than a millisecond is one of seconds here.
    fileprivate func leeway(_ name: String) throws(JSONError) -> Int {
        guard let value = self[name] else { return 0 }
        switch value {
        case .string(let text) where text.hasPrefix("-"): return -1
        case .number(let text) where text.hasPrefix("-"): return -1
        default: break
        }
        guard let time = try self.duration(name)?.rawValue else { return 0 }
        if case .number = value, time < 1_000_000 { return Int(time) }
        // Rounded up, because 0 means the default.
        return Int(time / 1_000_000_000) + (time % 1_000_000_000 == 0 ? 0 : 1)
    }
}
