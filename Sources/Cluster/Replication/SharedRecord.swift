import AccessPolicy
import Certificates
import ClusterAPI
import JSON
import Registry
import Units

/// A shared document without all that belongs to one cluster: seals, keyed hashes and indexes. **Its secrets are readable.**
/// Bodies are edited as plain JSON, so fields that this version does not know stay.
public struct SharedRecord: Codable, Sendable, Equatable {
    public struct Key: Codable, Sendable, Hashable {
        public var kind: String
        public var name: String

        /// The primary's own CA is the secondary's copied one.
        init(_ document: Document) {
            self.kind = document.kind
            self.name = document.kind == MeshAuthorityState.kind ? MeshAuthorityState.primaryName : document.name
        }
    }

    public var key: Key
    public var alias: String?
    /// Nil if it has not changed, and "" if it is gone.
    public var body: String?
    public var secret: String?

    private static let certificateKind: String = "inline-certificate"

    init(_ key: Key, body: String?) { (self.key, self.body) = (key, body) }

    /// A token whose secret can't be opened is of no use here either, so it counts as gone.
    public init(_ document: Document, _ secrets: TokenSecrets) throws(ClusterError) {
        self.key = Key(document)
        var body: [UInt8] = document.body
        switch document.kind {
        case AccessToken.kind:
            let sealed: String = try Self.exchange("sealedSecret", in: &body, for: "")
            // Auth methods are not shared. The primary leaves out the tokens of a deleted one.
            try Self.exchange(AccessToken.methodField, in: &body, for: nil)
            if document.name == ReservedID.anonymous { break }
            self.secret = try? secrets.open(sealed, accessor: document.name)
            if self.secret == nil { body = [] }
        case Self.certificateKind:
            let sealed: String = try Self.exchange("PrivateKey", in: &body, for: "")
            self.secret = try? secrets.openKey(sealed, ofCertificate: document.name)
        case MeshAuthorityState.kind where document.name == MeshAuthorityState.name:
            do { body = try MeshAuthorityState(json: body).sharedPart } catch { throw .refused(.failed, "\(error)") }
        default: self.alias = document.alias.isEmpty ? nil : document.alias
        }
        self.body = String(decoding: body, as: UTF8.self)
    }

    /// The record under this cluster's key.
    func document(_ secrets: TokenSecrets) throws(ClusterError) -> Document {
        var document = Document(
            kind: self.key.kind, name: self.key.name, alias: self.alias ?? "", body: Array((self.body ?? "").utf8))
        if document.kind == AccessToken.kind {
            document.alias = secrets.hash(self.secret ?? AccessToken.anonymousSecret)
        }
        if let secret, document.kind == AccessToken.kind {
            try Self.exchange("sealedSecret", in: &document.body, for: secrets.seal(secret, accessor: document.name))
        } else if let secret, document.kind == Self.certificateKind {
            try Self.exchange(
                "PrivateKey", in: &document.body, for: secrets.sealKey(secret, ofCertificate: document.name))
        }
        return document
    }

    var size: Int { 64 + [self.key.name, self.alias, self.body, self.secret].reduce(0) { $0 + ($1?.utf8.count ?? 0) } }

    /// - Parameter text: nil removes the field.
    /// - Returns: the text that the field had.
    @discardableResult
    private static func exchange(_ name: String, in body: inout [UInt8], for text: String?) throws(ClusterError)
        -> String
    {
        guard case .object(var fields)? = try? JSONValue.parseWhole(body) else {
            throw .refused(.failed, "a shared record is no JSON object")
        }
        guard let place = fields.firstIndex(where: { $0.name == name }) else { return "" }
        let former: String = fields[place].value.text ?? ""
        if let text { fields[place].value = .string(text) } else { fields.remove(at: place) }
        body = JSONValue.object(fields).encoded()
        return former
    }
}

extension Document {
    private static let methodMark: [UInt8] = Array("\"\(AccessToken.methodField)\":".utf8)

    /// True for the token of a login in this cluster.
    var endsWithMethod: Bool { self.kind == AccessToken.kind && self.hasField(Self.methodMark) }

    /// The label, with the sources that differ if this has intentions.
    func label(replacing old: Document?) -> String {
        guard let old, self.kind == "service-intentions" else { return self.label }
        func sources(_ document: Document) -> Set<String> {
            let all: [JSONValue] = (try? JSONValue.parse(document.body))?.fields["Sources"]?.elements ?? []
            let texts: [String] = all.map { source in
                let fields: [String: String] = source.fields.compactMapValues(\.text)
                let peer: String = fields["Peer"].map { "peer:\($0)/" } ?? ""
                return "\(peer)\(fields["Name"] ?? "") (\(fields["Action"] ?? "by request"))"
            }
            return Set(texts)
        }
        let (before, after): (Set<String>, Set<String>) = (sources(old), sources(self))
        let changes: [String] =
            before.subtracting(after).sorted().map { "loses \($0)" }
            + after.subtracting(before).sorted().map { "gains \($0)" }
        let more: [String] = changes.count > 20 ? ["and \(changes.count - 20) more"] : []
        return ([self.label] + changes.prefix(20) + more).joined(separator: ", ").printable
    }

    /// Names a shared document for an operator.
    var label: String {
        let text: String =
            switch self.kind {
            case AccessToken.kind: "token \(self.name) \(AccessToken(self)?.label ?? "")"
            case StoredAccessPolicy.kind: "policy \(self.alias)"
            case AccessRole.kind: "role \(self.alias)"
            case MeshAuthorityState.kind: "the mesh's root certificates"
            default: "\(self.kind)/\(self.name)"
            }
        return String(Substring(text.unicodeScalars.prefix(200))).printable
    }
}
