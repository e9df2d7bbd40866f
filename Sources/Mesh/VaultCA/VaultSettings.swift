import JSON
import TextFiles
import Units
import WebClient

/// Where the mesh's root is in Vault, and how servers get in (see Consul's documentation, "Vault as a service mesh
/// certificate authority"). The API and the configuration files have the same keys.
public struct VaultSettings: Sendable, Equatable {
    struct TLS: Sendable, Equatable {
        var authorityFile = ""
        var authorityFolder = ""
        var certificateFile = ""
        var keyFile = ""
        var serverName = ""
        var skipsVerification = false
    }

    /// A PKI mount, and the kind of root that it gets if it has none.
    struct Mount: Sendable, Equatable {
        /// The mount's path, without slashes at its ends.
        var path = ""
        var namespace = ""
        var keyType = "ec"
        var keyBits: UInt32 = 256
    }

    /// Vault's address, without a slash at its end.
    public private(set) var address: String
    /// The namespace for logins and for the token.
    var namespace: String
    var root = Mount()
    var tls = TLS()
    /// Empty if there is a login.
    var token: Secret
    var login: VaultLogin?

    /// The API's names of the keys that only Vault has.
    public static let keys = [
        "Address", "Token", "AuthMethod", "Namespace", "RootPKIPath", "RootPKINamespace", "CAFile", "CAPath",
        "CertFile", "KeyFile", "TLSServerName", "TLSSkipVerify",
    ]
    /// Why `IntermediatePKIPath` and `IntermediatePKINamespace` have no effect.
    public static let noIntermediateMount =
        "the servers keep the intermediate themselves, so Vault needs no mount for it"

    /// The files whose content is sent to Vault.
    public var credentialFiles: [String] { self.login?.files.values.sorted() ?? [] }

    /// Decides who gets the secrets. Whoever runs another namespace or auth mount of the same Vault can read a login there.
    public var receiver: [String] {
        [
            self.address, self.namespace, self.login?.mount ?? "", self.tls.serverName, self.tls.authorityFile,
            self.tls.authorityFolder, "\(self.tls.skipsVerification)",
        ]
    }

    /// An error begins with the API's name of the key.
    /// - Parameter config: the API's `Config`.
    public init(_ config: JSONValue) throws(JSONError) {
        let fields = try JSONFields(config, type: "map[string]interface {}", snake: true)
        self.address = try fields.string("Address")
        while self.address.hasSuffix("/") { self.address.removeLast() }
        guard let url = try? WebURL(self.address), url.host != nil, url.user == nil, !url.target.contains("?") else {
            throw JSONError("Address: must be the URL of Vault, such as https://vault.example.com:8200")
        }
        self.token = Secret(try fields.string("Token").trimmed)
        self.login = try fields.block("AuthMethod").map { block throws(JSONError) in try VaultLogin(block) }
        guard self.token.isEmpty != (self.login == nil) else {
            throw JSONError("Token: set either it or AuthMethod" + (self.token.isEmpty ? "" : ", not both"))
        }
        self.namespace = try fields.path("Namespace")
        self.root.path = try fields.path("RootPKIPath")
        if self.root.path.isEmpty { throw JSONError("RootPKIPath: missing; name the PKI mount of the root") }
        let own = try fields.path("RootPKINamespace")
        self.root.namespace = own.isEmpty ? self.namespace : own
        try self.readKey(fields)
        self.tls = TLS(
            authorityFile: try fields.string("CAFile"), authorityFolder: try fields.string("CAPath"),
            certificateFile: try fields.string("CertFile"), keyFile: try fields.string("KeyFile"),
            serverName: try fields.string("TLSServerName"), skipsVerification: try fields.looseBool("TLSSkipVerify"))
        guard self.tls.certificateFile.isEmpty == self.tls.keyFile.isEmpty else {
            throw JSONError("CertFile: set both it and KeyFile, or neither")
        }
    }

    private mutating func readKey(_ fields: JSONFields) throws(JSONError) {
        let type = try fields.string("PrivateKeyType")
        if !type.isEmpty { self.root.keyType = type }
        let sizes: [String: [UInt32]] = ["ec": [256, 384, 521], "rsa": [2048, 3072, 4096]]
        guard let allowed = sizes[self.root.keyType] else { throw JSONError("PrivateKeyType: must be ec or rsa") }
        let bits = try fields.looseCount("PrivateKeyBits")
        self.root.keyBits = bits == 0 ? allowed[0] : bits
        guard allowed.contains(self.root.keyBits) else {
            throw JSONError("PrivateKeyBits: must be one of \(allowed) for \(self.root.keyType)")
        }
    }
}

extension VaultSettings: CustomStringConvertible, CustomReflectable {
    public var description: String { "\(self.address), mount \(self.root.path)" }
    /// Hides the secrets from `dump`.
    public var customMirror: Mirror { Mirror(self, children: ["vault": self.description]) }
}

/// An auth method of Vault.
struct VaultLogin: Sendable, Equatable {
    var mount: String
    /// The fields of the login, by Vault's names.
    var parameters: [String: JSONValue] = [:]
    /// The fields of the login that are read from files at each login.
    var files: [String: String] = [:]

    private static let serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/token"
    /// For each type: the parameters that it demands, and those that name the file of another one.
    private static let types: [String: (demands: [String], files: [String: String])] = [
        "approle": (["role_id"], ["role_id_file_path": "role_id", "secret_id_file_path": "secret_id"]),
        "jwt": (["jwt"], ["path": "jwt"]),
        "kubernetes": (["role"], ["token_path": "jwt"]),
    ]

    init(_ block: [JSONValue.Field]) throws(JSONError) {
        let fields = JSONFields(block, snake: true)
        try fields.refuseOthers(than: ["Type", "MountPath", "Params"])
        let type = try fields.string("Type")
        guard let known = Self.types[type] else {
            throw JSONError("AuthMethod: the type \"\(type)\" is not offered, only approle, jwt and kubernetes")
        }
        let mount = try fields.path("MountPath")
        self.mount = mount.isEmpty ? type : mount
        for field in try fields.block("Params") ?? [] where field.value != .string("") {
            if let name = known.files[field.name] {
                guard let path = field.value.text else { throw fields.mismatch(field.value, field.name, "string") }
                self.files[name] = path
            } else {
                self.parameters[field.name] = field.value
            }
        }
        if type == "kubernetes", self.files["jwt"] == nil { self.files["jwt"] = Self.serviceAccount }
        for name in self.parameters.keys { self.files[name] = nil }
        for name in known.demands where self.parameters[name] == nil && self.files[name] == nil {
            let file = known.files.first { $0.value == name }.map { " or \($0.key)" } ?? ""
            throw JSONError("AuthMethod: \(type) needs \(name)\(file) in its Params")
        }
    }
}

extension JSONFields {
    /// Terraform's `config` has only text, so Consul takes numbers and flags as text, too.
    public func loose(_ name: String) -> JSONFields {
        guard let text = self[name]?.text, let value = try? JSONValue.parseWhole(Array(text.utf8)) else { return self }
        return JSONFields([JSONValue.Field(name: name, value: value)])
    }

    public func looseBool(_ name: String) throws(JSONError) -> Bool { try self.loose(name).bool(name) }
    public func looseCount(_ name: String) throws(JSONError) -> UInt32 { try self.loose(name).count(name) }

    /// Nil for an empty block. HCL may write a block as a list with one item.
    fileprivate func block(_ name: String) throws(JSONError) -> [JSONValue.Field]? {
        guard var value = self[name] else { return nil }
        if value.elements.count == 1 { value = value.elements[0] }
        guard case .object(let fields) = value else { throw JSONError("\(name): must be one block") }
        return fields.isEmpty ? nil : fields
    }

    /// A part of a URL's path, without slashes at its ends.
    fileprivate func path(_ name: String) throws(JSONError) -> String {
        let parts = try self.string(name).split(separator: "/")
        for part in parts {
            guard part != ".", part != "..",
                part.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && !"?#%\\".utf8.contains($0) })
            else { throw JSONError("\(name): is not a path in Vault") }
        }
        return parts.joined(separator: "/")
    }
}
