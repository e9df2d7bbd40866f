import Certificates
import JSON
import Registry

/// Why the leader can't use Vault. It is a document, so that every server can tell. There is none while Vault works.
package struct VaultTrouble: Sendable, Equatable {
    package static let kind = "connect-ca-trouble"
    package static let name = "vault"

    package var since: UnixSeconds
    /// It has no secret, but Vault's address and paths. So only operators may see it.
    package var reason: String

    package init(since: UnixSeconds, reason: String) {
        self.since = since
        self.reason = reason
    }

    package init?(in registry: Registry) {
        guard let document = registry.document(Self.kind, Self.name).value else { return nil }
        let fields = (try? JSONValue.parse(document.body))?.fields ?? [:]
        self.init(since: UnixSeconds(fields["Since"]?.integer ?? 0), reason: fields["Reason"]?.text ?? "")
    }

    package var document: Document {
        let body = JSONValue(["Since": .number("\(self.since)"), "Reason": .string(self.reason)])
        return Document(kind: Self.kind, name: Self.name, body: body.encoded())
    }

    // Servers of all versions store only the text.
    package var isSealed: Bool { self.reason.hasSuffix("Vault is sealed") }
    /// True if Vault has a new root, and the old one can't sign it.
    package var awaitsNewRoot: Bool { self.reason.hasPrefix(MeshAuthority.unsignedRoot) }
}
