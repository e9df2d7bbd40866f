import Cryptography

extension MeshLeaf {
    /// The DNS names, which clients outside of the mesh check; empty when the certificate can't be read.
    public var hostNames: [String] {
        guard let leaf = try? MeshCertificate(pem: self.certificateChain),
            let names = try? leaf.certificate.extensions.alternativeNames()
        else { return [] }
        return names.compactMap { if case .dns(let name) = $0 { name } else { nil } }
    }
}
