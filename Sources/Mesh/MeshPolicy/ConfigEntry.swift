import HCL
import Registry
import Units

/// A part of the configuration that the whole cluster shares, identified by kind and name (see Consul's documentation,
/// "Configuration entries").
///
/// It is stored as a document. The document's kind is the entry's kind, its name is the entry's name in lower case, and
/// its body is JSON: `EntryForms.swift` describes it.
public struct ConfigEntry: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case apiGateway = "api-gateway"
        case exportedServices = "exported-services"
        case fileSystemCertificate = "file-system-certificate"
        case httpRoute = "http-route"
        case ingressGateway = "ingress-gateway"
        case inlineCertificate = "inline-certificate"
        case jwtProvider = "jwt-provider"
        case mesh
        case proxyDefaults = "proxy-defaults"
        case serviceDefaults = "service-defaults"
        case serviceIntentions = "service-intentions"
        case serviceResolver = "service-resolver"
        case serviceRouter = "service-router"
        case serviceSplitter = "service-splitter"
        case tcpRoute = "tcp-route"
        case terminatingGateway = "terminating-gateway"

        /// The fixed name of a kind that allows only one entry; nil for other kinds.
        public var onlyName: String? {
            switch self {
            case .mesh: "mesh"
            case .proxyDefaults: "global"
            case .exportedServices: "default"
            case .apiGateway, .fileSystemCertificate, .httpRoute, .ingressGateway, .inlineCertificate, .jwtProvider,
                .serviceDefaults, .serviceIntentions, .serviceResolver, .serviceRouter, .serviceSplitter, .tcpRoute,
                .terminatingGateway:
                nil
            }
        }

        /// Refuses any other name than the fixed one. Its writer means another entry than the one that all services share.
        public func check(name: String) throws(ConfigEntryError) {
            guard let only = self.onlyName, !name.isEmpty, name.asciiLowercased != only else { return }
            let why: String = "the only \(self.rawValue) entry is named \(quote(only))"
            throw .malformed("Name: \(quote(String(name.prefix(128)))) is not allowed, because \(why)")
        }
    }

    public let kind: Kind
    /// In the original spelling. Lookups ignore ASCII case.
    public let name: String
    /// The normal form: all fields that are set, with the API's names and in the API's order.
    var content: HCLValue
    /// Turns `content` into what the user has written. Nil if that is the same. Only the API's answers depend on it.
    var patch: HCLValue?
    /// The paths of empty fields of the input that the kind does not have. They are not stored.
    private(set) var unknownFields: [String] = []
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    /// Reads an entry from user input. Field names may be in CamelCase or snake_case, in any case.
    public init(reading value: HCLValue) throws(ConfigEntryError) {
        try self.init(unvalidated: value)
        try self.validate()
    }

    /// Reads only the structure, in linear time. The entry must not be used before `validate`, which compiles patterns
    /// and filters. So a caller's rights can be checked in between.
    public init(unvalidated value: HCLValue) throws(ConfigEntryError) {
        guard let written = value.fields else { throw .malformed("'' expected a map, got '\(value.goKind)'") }
        guard let kind = written.last(where: { $0.name.asciiLowercased == "kind" }),
            case .text(let text) = kind.value.content
        else { throw .malformed("Payload does not contain a kind/Kind key at the top level") }
        guard let kind = Kind(rawValue: text) else { throw .unknownKind(text) }
        for field in written where field.name.asciiLowercased == "name" {
            if case .text(let name) = field.value.content { try kind.check(name: name) }
        }
        var reader = EntryReader()
        reader.skipsBlanks = true
        let fields = try reader.object(written, kind.shape, at: "")
        try reader.refuseUnknown()
        self.init(kind, written: fields)
        self.unknownFields = reader.skipped
        // Servers and agents of earlier versions can't read a deeper one.
        let deepest = HCLDocument.Limits().depth
        if self.content.depth > deepest {
            throw .malformed("objects and lists are nested too deeply: at most \(deepest) levels")
        }
    }

    private init(_ kind: Kind, written: [HCLField]) {
        let shape = EntryShape.object(kind.shape)
        let completed = kind.completed(written.normalized(kind.shape))
        self.kind = kind
        self.name = kind.onlyName ?? EntryFields(HCLValue(.object(written))).text("Name")
        self.content = HCLValue(.object(kind == .serviceIntentions ? Kind.inOrderOfEvaluation(completed) : completed))
        // The server computes the status, and the name of a kind with only one entry.
        let own = written.filter { $0.name != "Status" && $0.name != "Name" }
        let shown = HCLValue(.object(completed)).patched(by: HCLValue(.object(own)), as: shape)
        self.patch = self.content.patch(toward: shown, as: shape)
    }

    /// The field of a document's body that has the patch. Earlier versions ignore a field of this name, also when they change
    /// an intention of the entry. They would refuse any other.
    private static let patchField = "Hash"

    /// Nil for a body that this version can't read.
    public init?(_ document: Document) {
        let decoded: ConfigEntry? = DecodedDocuments.value(of: [document]) { ConfigEntry(decoding: document) }
        guard let decoded else { return nil }
        self = decoded
    }

    private init?(decoding document: Document) {
        var limits = HCLDocument.Limits()
        // Earlier versions have stored whatever a request can have: 128 levels, and the lists around single values.
        limits.depth = 160
        guard let kind = Kind(rawValue: document.kind),
            let content = try? HCLDocument.parse(document.body, syntax: .json, file: document.name, limits: limits)
        else { return nil }
        self.kind = kind
        self.name = kind.onlyName ?? EntryFields(content).text("Name")
        self.content = content
        if let patch = content[Self.patchField], patch.fields != nil {
            self.patch = patch
            self.content = HCLValue(.object(content.fields?.filter { $0.name != Self.patchField } ?? []))
        }
        self.createIndex = document.createIndex
        self.modifyIndex = document.modifyIndex
    }

    /// The normal form as JSON.
    public var body: [UInt8] { Array(self.content.json.utf8) }

    /// The API's JSON, including the indexes.
    /// - Parameter openedKey: the private key of an `inline-certificate`. Nil hides it.
    public func shown(openedKey: String? = nil) -> [UInt8] {
        let hasKey = self.kind == .inlineCertificate && !self.privateKey.isEmpty
        let content = hasKey ? self.with(privateKey: openedKey ?? Self.hiddenKey).content : self.content
        let shape = EntryShape.object(self.kind.shape)
        let written = self.patch.map { content.patched(by: $0, as: shape) } ?? content
        // The object has at least one field.
        return Array(written.withDurationsAsNumbers(shape).json.utf8.dropLast())
            + Array(#","CreateIndex":\#(self.createIndex),"ModifyIndex":\#(self.modifyIndex)}"#.utf8)
    }

    public var meta: [String: String] { self.fields.textMap("Meta") }

    /// The document that stores this entry.
    public var document: Document {
        let fields = (self.content.fields ?? []) + (self.patch.map { [HCLField(Self.patchField, $0)] } ?? [])
        let body = Array(HCLValue(.object(fields)).json.utf8)
        return Document(kind: self.kind.rawValue, name: self.documentName, body: body)
    }

    /// The name of the document that stores this entry.
    public var documentName: String { Self.documentName(self.name) }
    public static func documentName(_ name: String) -> String { name.asciiLowercased }

    var fields: EntryFields { EntryFields(self.content) }

    public static func == (left: ConfigEntry, right: ConfigEntry) -> Bool {
        left.kind == right.kind && left.createIndex == right.createIndex && left.modifyIndex == right.modifyIndex
            && left.content.says(right.content) && left.patch?.json == right.patch?.json
    }
}

/// Why an entry is rejected.
public enum ConfigEntryError: Error, Sendable, Equatable {
    /// The entry does not have the structure of its kind.
    case malformed(String)
    case unknownKind(String)
    /// The structure is correct, but a value is invalid or would have no effect. The text contains the path of the field.
    case invalid(String)

    public var text: String {
        switch self {
        case .malformed(let text), .invalid(let text): text
        case .unknownKind(let kind): "invalid config entry kind: \(kind)"
        }
    }
}

extension Registry {
    /// Only a change of this entry touches the answer's watch.
    public func configEntry(_ kind: ConfigEntry.Kind, _ name: String) -> Answer<ConfigEntry?> {
        self.document(kind.rawValue, namedExactly: ConfigEntry.documentName(name))
            .map { $0.flatMap { ConfigEntry($0) } }
    }

    /// In order of the names.
    public func configEntries(_ kind: ConfigEntry.Kind) -> Answer<[ConfigEntry]> {
        self.documents(kind.rawValue).map { $0.compactMap { ConfigEntry($0) } }
    }

    /// The entries that may refer to one of the names, in order of their own names. Reads no other entries.
    func configEntries(_ kind: ConfigEntry.Kind, mentioning names: String...) -> Answer<[ConfigEntry]> {
        self.documents(kind.rawValue, mentioning: names).map { $0.compactMap { ConfigEntry($0) } }
    }
}
