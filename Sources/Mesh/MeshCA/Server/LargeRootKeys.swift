import Certificates
import ClusterAPI
import MeshPolicy
import Registry

extension MeshAuthorityState {
    /// The feature level that a root key other than P-256 needs. Older servers can't open one.
    public static let largeRootKeysLevel: UInt32 = 7

    /// False if the root's key is not in the cluster, as with Vault or with an operator's intermediate.
    func holdsLargeRootKey() throws(CertificatesError) -> Bool {
        if self.isInVault || !self.shownMaterial.intermediateCertificate.isEmpty { return false }
        return try self.roots(at: 0).active?.keyBits ?? 256 != 256
    }
}

extension DocumentStore {
    /// Raises the feature level as far as the config entries and the CA in Consul's rows need it.
    public func prepareServers(forImported rows: Registry) async throws(ClusterError) {
        if rows.needsExtensionsLevel { try await self.prepareServers(for: ConfigEntry.extensionsLevel) }
        try await self.prepareServers(forRootIn: rows)
    }

    /// Raises the feature level if the mesh's CA in these imported rows needs that. Fails while older servers are members.
    public func prepareServers(forRootIn rows: Registry) async throws(ClusterError) {
        guard let document = rows.document(MeshAuthorityState.kind, MeshAuthorityState.name).value else { return }
        let isLarge: Bool
        do throws(CertificatesError) {
            isLarge = try MeshAuthorityState(json: document.body).holdsLargeRootKey()
        } catch {
            throw ClusterError(changingAuthority: error)
        }
        if isLarge { try await self.prepareServers(for: MeshAuthorityState.largeRootKeysLevel) }
    }
}
