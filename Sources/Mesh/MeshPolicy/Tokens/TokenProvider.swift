import HCL
import Registry
import Units

/// A `jwt-provider` entry: the issuer of tokens, their place in requests, and the source of the keys
/// (see Consul's documentation, "JWT provider").
public struct TokenProvider: Sendable, Equatable {
    public enum Keys: Sendable, Hashable, Codable {
        /// A JSON Web Key Set.
        case written(String)
        /// A file with one, on the agent's machine.
        case file(String)
        case published(Publisher)
    }

    /// A web server with the keys.
    public struct Publisher: Sendable, Hashable, Codable {
        public var url: String
        /// Certificates in PEM that the server is checked with. Empty for the system's.
        public var authorities: String
        /// A file with them, on the agent's machine. Empty if there is none.
        public var authoritiesFile: String
        /// How many seconds the keys are used before the server is asked again.
        public var renewal: Int
    }

    /// A part of a request that may contain the token.
    public enum Place: Sendable, Equatable {
        case header(String, prefix: String)
        case parameter(String)
        case cookie(String)
    }

    /// In lower case.
    public var name: String
    /// Empty for any issuer.
    public var issuer: String
    /// The token must be for one of them. Empty for any audience.
    public var audiences: [String]
    public var keys: Keys
    /// Empty for the header `Authorization: Bearer` and the parameter `access_token`.
    public var places: [Place]
    /// False removes the token from requests before the service gets them.
    public var isForwarded: Bool
    /// The service gets the token's content in this header. Empty for none.
    public var payloadHeader: String
    public var isPayloadPadded: Bool
    /// In seconds.
    public var clockSkew: Int
    /// How many checked tokens a proxy remembers.
    public var cacheSize: Int
}

extension TokenProvider {
    /// Nil if the entry names no keys.
    public init?(_ entry: ConfigEntry) {
        let fields = entry.fields
        guard let keys = Keys(fields.object("JSONWebKeySet")) else { return nil }
        let locations = fields.list("Locations")
        self.init(
            name: entry.documentName, issuer: fields.text("Issuer"), audiences: fields.texts("Audiences"), keys: keys,
            places: locations.compactMap { Place($0) },
            isForwarded: locations.contains { $0.object("Header").flag("Forward") },
            payloadHeader: fields.object("Forwarding").text("HeaderName"),
            isPayloadPadded: fields.object("Forwarding").flag("PadForwardPayloadHeader"),
            clockSkew: fields.integer("ClockSkewSeconds") ?? 30,
            cacheSize: fields.object("CacheConfig").integer("Size") ?? 0)
    }
}

extension TokenProvider.Place {
    fileprivate init?(_ fields: EntryFields) {
        if fields.has("Header") {
            self = .header(fields.object("Header").text("Name"), prefix: fields.object("Header").text("ValuePrefix"))
        } else if fields.has("QueryParam") {
            self = .parameter(fields.object("QueryParam").text("Name"))
        } else if fields.has("Cookie") {
            self = .cookie(fields.object("Cookie").text("Name"))
        } else {
            return nil
        }
    }
}

extension TokenProvider.Keys {
    init?(_ fields: EntryFields) {
        let (local, remote) = (fields.object("Local"), fields.object("Remote"))
        if local.has("JWKS") {
            self = .written(
                TokenProvider.decodedText(local.text("JWKS")).flatMap { TokenProvider.keySet(Array($0.utf8)) } ?? "")
        } else if local.has("Filename") {
            self = .file(local.text("Filename"))
        } else if remote.has("URI") {
            let trusted = remote.object("JWKSCluster").object("TLSCertificates").object("TrustedCA")
            let bytes = trusted.has("InlineBytes") ? TokenProvider.decodedText(trusted.text("InlineBytes")) : nil
            let renewal = (remote.duration("CacheDuration") ?? .seconds(300)).rawValue / 1_000_000_000
            self = .published(
                TokenProvider.Publisher(
                    url: remote.text("URI"), authorities: bytes ?? trusted.text("InlineString"),
                    authoritiesFile: trusted.text("Filename"), renewal: Int(min(max(renewal, 1), 86_400))))
        } else {
            return nil
        }
    }
}

// MARK: - Key sets

extension TokenProvider {
    /// The largest number of keys of a provider. A token without a key id is checked with each of them.
    private static let mostKeys = 100

    /// Nil if the text is not in Base64, or means no text.
    static func decodedText(_ text: String) -> String? {
        (try? Base64.decode(text)).flatMap { String(validating: $0, as: UTF8.self) }
    }

    /// The text of a JSON Web Key Set as it is. Nil for anything else.
    public static func keySet(_ bytes: [UInt8]) -> String? {
        let value = try? HCLDocument.parse(bytes, syntax: .json, file: "keys")
        return value?["keys"] == nil ? nil : String(validating: bytes, as: UTF8.self)
    }

    /// The type and the numbers of each key in a JSON Web Key Set, by their names. A missing one is "".
    public static func keys(in set: String) -> [[String: String]] {
        guard let value = try? HCLDocument.parse(Array(set.utf8), syntax: .json, file: "keys") else { return [] }
        return EntryFields(value).list("keys").map { key in
            ["kty", "n", "e", "x", "y", "k"].reduce(into: [:]) { $0[$1] = key.text($1) }
        }
    }

    /// The public keys in a JSON Web Key Set, in a fixed order: proxies get a new configuration only if this text differs. Nil
    /// if there is no usable key.
    public static func publicKeys(in set: [UInt8]) -> String? {
        guard let value = try? HCLDocument.parse(set, syntax: .json, file: "keys") else { return nil }
        let kinds = ["RSA", "EC", "OKP"]
        let keys = EntryFields(value).list("keys").prefix(Self.mostKeys).filter { kinds.contains($0.text("kty")) }
        if keys.isEmpty { return nil }
        let texts = keys.map { key in
            let names = ["kty", "kid", "alg", "use", "crv", "e", "n", "x", "y"].filter { !key.text($0).isEmpty }
            return HCLValue(.object(names.map { HCLField($0, HCLValue(.text(key.text($0)))) })).json
        }
        return #"{"keys":[\#(texts.sorted().joined(separator: ","))]}"#
    }
}

// MARK: - Finding

extension Registry {
    /// The providers that exist, each once.
    /// - Parameter names: in lower case.
    public func tokenProviders(_ names: some Sequence<String>) -> [TokenProvider] {
        Set(names).sorted().compactMap { name in
            self.configEntry(.jwtProvider, name).value.flatMap { TokenProvider($0) }
        }
    }
}
