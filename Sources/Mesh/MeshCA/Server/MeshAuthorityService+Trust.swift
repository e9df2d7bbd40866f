import Certificates
import ClusterAPI
import Logging
import Units

// An operator ends the trust in a root, or in all that a datacenter has signed.

extension MeshAuthorityService {
    /// - Parameter clusterID: the first part of a new trust domain. Nil keeps the present one.
    public func rotate(toTrustDomainOf clusterID: String?) async throws(ClusterError) {
        if clusterID != nil, let other = self.datacenters?.statuses.dropFirst().first {
            throw .refused(
                .conflict, "linked datacenters share one trust domain: remove the link to \(other.name) first")
        }
        try await self.cluster.compareClocks().demandAgreement()
        try await self.found()
        let now: UnixSeconds = self.clock()
        try await self.change { stored, index throws(CertificatesError) in
            var next: MeshAuthority? = stored
            if let clusterID {
                try next?.replaceTrustDomain(by: clusterID, now: now)
            } else {
                try next?.replaceRoot(at: index, now: now)
            }
            return next
        }
        self.logger.notice(clusterID == nil ? "the mesh has a new root certificate" : "the mesh has a new trust domain")
    }

    public func removeOldRoots() async throws(ClusterError) {
        try await self.found()
        try await self.change { stored, index in
            var next: MeshAuthority? = stored
            next?.removeOldRoots(at: index)
            return next
        }
        self.logger.notice("mesh CA: only the active root is trusted now")
    }
}
