import LocalAgent
import MeshCA
import MeshPolicy

/// The parts that the mesh's routes need. They are set when the whole agent is assembled.
public struct MeshAccess: Sendable {
    /// Only set on servers.
    public var authority: MeshAuthorityService?
    public var credentials: (any MeshCredentials)?
    /// The validity of further certificates, such as this node's own.
    public var otherCertificates: @Sendable () async -> [CertificateTimes]

    public init(
        authority: MeshAuthorityService? = nil, credentials: (any MeshCredentials)? = nil,
        otherCertificates: @escaping @Sendable () async -> [CertificateTimes] = { [] }
    ) {
        self.authority = authority
        self.credentials = credentials
        self.otherCertificates = otherCertificates
    }
}

extension HTTPAPI {
    public func take(_ mesh: MeshAccess) { self.meshAccess.withLock { $0 = mesh } }

    var mesh: MeshAccess { self.meshAccess.withLock { $0 } }

    /// Throws with Consul's text when there is no mesh.
    func meshAuthority() throws(APIError) -> MeshAuthorityService {
        guard let authority = self.mesh.authority else { throw .noMesh }
        return authority
    }

    func meshCredentials() throws(APIError) -> any MeshCredentials {
        guard let credentials = self.mesh.credentials else { throw .noMesh }
        return credentials
    }
}

extension APIError {
    static let noMesh = APIError(500, "Connect must be enabled in order to use this endpoint")
}
