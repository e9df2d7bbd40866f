import Certificates
import JSON
import Registry

/// Why the leader can't use Vault. It is a document, so that every server can tell. There is none while Vault works.
public struct VaultTrouble: Sendable, Equatable {
    public static let kind = "connect-ca-trouble"
    public static let name = "vault"

    public var since: UnixSeconds
    /// The reason has no secret, but Vault's address and paths. So only operators may see it.
    public var reason: String

    public init(since: UnixSeconds, reason: String) {
        self.since = since
        self.reason = reason
    }

    public init?(in registry: Registry) {
        guard let document = registry.document(Self.kind, Self.name).value else { return nil }
        let fields = (try? JSONValue.parse(document.body))?.fields ?? [:]
        self.init(since: UnixSeconds(fields["Since"]?.integer ?? 0), reason: fields["Reason"]?.text ?? "")
    }

    public var document: Document {
        let body = JSONValue(["Since": .number("\(self.since)"), "Reason": .string(self.reason)])
        return Document(kind: Self.kind, name: Self.name, body: body.encoded())
    }

    // Servers of all versions store only the text.
    public var isSealed: Bool { self.reason.hasSuffix("Vault is sealed") }
    /// True if Vault has a new root, and the old one can't sign it.
    public var awaitsNewRoot: Bool { self.reason.hasPrefix(MeshAuthority.unsignedRoot) }
}
