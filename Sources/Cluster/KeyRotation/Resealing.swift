import AccessPolicy
import Authentication
import Certificates
import ClusterAPI
import JSON
import MeshPolicy
import PreparedQueries
import Protocol
import Registry
import Units

/// Writes the stored secrets that an older key has sealed again, under the key in use. What no key of this cluster opens stays.
public struct Resealing {
    private let sealer: Sealer
    private let all: TokenSecrets
    private let present: TokenSecrets

    /// Each kind of document that has sealed values.
    public static let kinds = [
        MeshAuthorityState.kind, AccessToken.kind, AuthMethod.kind, PreparedQuery.kind,
        ConfigEntry.Kind.inlineCertificate.rawValue, Self.migrationKind,
    ]
    /// The field `sealedAccess` of this kind of document has the token for Consul.
    private static let migrationKind: String = "migration"
    private static let mostInCommand = 64
    private static let commandBytes = 128 * 1024
    private static let mostRounds = 8

    public init(_ sealer: Sealer) {
        self.sealer = sealer
        self.all = TokenSecrets(sealer)
        self.present = TokenSecrets(sealer.withoutOtherKeys)
    }

    /// - Returns: the number of documents that were written.
    public func run(on cluster: any ServerAPI) async throws(ClusterError) -> Int {
        var count = 0
        // A document that somebody changes meanwhile is left out, and may still have its old seal.
        for _ in 0..<Self.mostRounds {
            let round = try await self.round(on: cluster)
            count += round.written
            if round.written == round.found { return count }
        }
        throw .refused(.failed, "some documents change all the time, or can't be written")
    }

    private func round(on cluster: any ServerAPI) async throws(ClusterError) -> (found: Int, written: Int) {
        let registry = try await cluster.view(.default, timeout: .seconds(5)).registry
        var documents = Self.kinds.flatMap { registry.documents($0).value }[...]
        var (found, written) = (0, 0)
        while !documents.isEmpty {
            var (command, bytes) = (LogCommand(), 0)
            for _ in 0..<Self.mostInCommand where bytes < Self.commandBytes {
                guard let old = documents.popFirst(), let new = self.sealedAgain(old) else { continue }
                command.batch.commands.append(DocumentStore.replacing(old, by: new))
                bytes += new.body.count
            }
            await Task.yield()
            if bytes == 0 { continue }
            found += command.batch.commands.count
            if registry.primaryDatacenter != nil { command = DocumentStore.sharing(command.batch.commands) }
            let result = try await cluster.propose(command, identity: "rotate-key", timeout: .seconds(10))
            written += result.batch.results.count { $0.ok }
        }
        return (found, written)
    }

    /// Nil if the document needs no change.
    public func sealedAgain(_ document: Document) -> Document? {
        switch document.kind {
        case MeshAuthorityState.kind:
            guard let state = try? MeshAuthorityState(json: document.body),
                let next = try? MeshAuthority(state, sealer: self.sealer).sealedAgain(at: document.modifyIndex)
            else { return nil }
            return Document(kind: document.kind, name: document.name, body: next.json)
        case AccessToken.kind:
            guard let token = AccessToken(document),
                let secret = self.outdated({ try $0.open(token.sealedSecret, accessor: token.id) })
            else { return nil }
            // A token from another datacenter may have fields that this version does not know.
            guard let sealed = try? token.sealed(secret, self.present),
                var fields = (try? JSONValue.parse(document.body))?.fields
            else { return nil }
            fields["sealedSecret"] = .string(sealed.sealedSecret)
            return Document(
                kind: document.kind, name: document.name, alias: sealed.alias, body: JSONValue(fields).encoded())
        case AuthMethod.kind:
            guard let method = AuthMethod(document) else { return nil }
            return try? self.outdated(method.opened)?.sealed(self.present).document
        case PreparedQuery.kind:
            guard let query = PreparedQuery(document), query.isTokenSealed == true,
                self.outdated(query.openedToken) != nil
            else { return nil }
            return try? query.opened(self.all).sealed(self.present).document
        case Self.migrationKind:
            guard var fields = (try? JSONValue.parse(document.body))?.fields, let sealed = fields["sealedAccess"]?.text,
                let access = self.outdated({ try $0.open(sealed, "", context: document.kind) }),
                let next = try? self.present.seal(access, "", context: document.kind)
            else { return nil }
            fields["sealedAccess"] = .string(next)
            return Document(kind: document.kind, name: document.name, body: JSONValue(fields).encoded())
        default:
            guard let entry = ConfigEntry(document),
                let key = self.outdated({ try $0.openKey(entry.privateKey, ofCertificate: entry.documentName) })
            else { return nil }
            return try? entry.with(privateKey: self.present.sealKey(key, ofCertificate: entry.documentName)).document
        }
    }

    /// The opened value, if only another key than the one in use opens it.
    private func outdated<Value>(_ open: (TokenSecrets) throws -> Value) -> Value? {
        (try? open(self.present)) == nil ? try? open(self.all) : nil
    }
}
