import Certificates
import Registry

extension Registry {
    /// Nil without a readable CA.
    public var meshRoots: MeshRoots? {
        self.document(MeshAuthorityState.kind, MeshAuthorityState.name).value.flatMap { document in
            DecodedDocuments.value(of: [document]) {
                try? MeshAuthorityState(json: document.body).roots(at: document.modifyIndex)
            }
        }
    }
}
