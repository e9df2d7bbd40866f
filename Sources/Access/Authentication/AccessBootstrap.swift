import AccessPolicy
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// Makes the first management token. This works once, and once more for each reset.
public struct AccessBootstrap: Sendable {
    /// The document that says who did it. Its modify index is the reset index.
    public static let kind = "acl-state"
    public static let name = "bootstrap"

    private struct Body: Codable { var accessor: String }

    private let cluster: any ServerAPI
    /// The store for writing the token.
    private let first: DocumentStore
    /// The store for everything after the token.
    private let further: DocumentStore

    /// - Parameter documents: the store for the first write, with the number of the request that asks for it.
    public init(_ cluster: any ServerAPI, _ documents: DocumentStore? = nil) {
        self.cluster = cluster
        self.further = DocumentStore(cluster)
        self.first = documents ?? self.further
    }

    /// The index that allows another bootstrap. Nil before the first one.
    public static func resetIndex(in registry: Registry) -> UInt64? {
        registry.document(self.kind, namedExactly: self.name).value?.modifyIndex
    }

    /// True if the leader must create the token of `initial_management`: before the first bootstrap, and after a restore whose
    /// tokens are all sealed with another key. So a token that an operator has deleted stays deleted.
    public static func needsInitialToken(_ secret: String, in registry: Registry, _ secrets: TokenSecrets) -> Bool {
        guard registry.primaryDatacenter == nil,
            registry.accessToken(withSecretHash: secrets.hash(secret, in: registry)).value == nil
        else { return false }
        guard let index = Self.resetIndex(in: registry) else { return true }
        guard index <= registry.restoreIndex else { return false }
        let restored: [Document] = registry.documents(AccessToken.kind).value.filter {
            $0.createIndex <= registry.restoreIndex && $0.name != ReservedID.anonymous
        }
        return !restored.isEmpty
            && restored.allSatisfy { document in
                guard let token = AccessToken(document) else { return false }
                return (try? secrets.open(token.sealedSecret, accessor: token.id)) == nil
            }
    }

    /// - Parameters:
    ///   - accessor: a new id. With the id of an earlier call, this returns the token of that call.
    ///   - description: for the token.
    ///   - reset: the index that the operator has written into the reset file.
    ///   - now: nanoseconds since 1970.
    public func run(
        accessor: String, secret: String, description: String = "Bootstrap Token (Global Management)",
        reset: UInt64? = nil, at now: UInt64
    ) async throws(ClusterError) -> AccessToken {
        let registry = try await self.cluster.view(.default, timeout: .seconds(10)).registry
        let existing = registry.document(Self.kind, namedExactly: Self.name).value
        if let existing {
            if Self.accessor(in: existing) == accessor, let token = registry.accessToken(accessor).value {
                return token
            }
            guard let reset else { throw Self.over(existing.modifyIndex) }
            if reset != existing.modifyIndex {
                throw .refused(
                    .failed,
                    "Invalid bootstrap reset index (specified \(reset), reset index: \(existing.modifyIndex))")
            }
        }
        // The token comes first. If this server stops in between, nobody knows the secret, and the bootstrap is still open.
        let token = try self.token(accessor, description, at: now).sealed(secret, self.cluster.tokenSecrets)
        if case .refused(let failure) = try await self.first.put(token.document, ifModifiedAt: 0) {
            throw .refused(.failed, failure.text)
        }
        let state = Self.document(by: accessor)
        guard try await self.further.put(state, ifModifiedAt: existing?.modifyIndex ?? 0) == .done else {
            // Another request was faster.
            _ = try await self.further.delete(AccessToken.kind, accessor)
            let newest = try await self.cluster.view(.default, timeout: .seconds(10)).registry
            throw Self.over(Self.resetIndex(in: newest) ?? 0)
        }
        let stored = try await self.cluster.view(.default, timeout: .seconds(10)).registry.accessToken(accessor).value
        return stored ?? token
    }

    /// Says that the bootstrap is used up.
    public static func document(by accessor: String) -> Document {
        let body = [UInt8]((try? JSONEncoder().encode(Body(accessor: accessor))) ?? Data())
        return Document(kind: Self.kind, name: Self.name, body: body)
    }

    private func token(_ accessor: String, _ description: String, at now: UInt64) -> AccessToken {
        var token = AccessToken()
        token.id = accessor
        token.description = description
        token.grants.policies = [ReservedID.globalManagement]
        token.createTime = now
        return token
    }

    private static func accessor(in document: Document) -> String? {
        (try? JSONDecoder().decode(Body.self, from: Data(document.body)))?.accessor
    }

    private static func over(_ index: UInt64) -> ClusterError {
        .refused(.denied, "Permission denied: ACL bootstrap no longer allowed (reset index: \(index))")
    }
}
