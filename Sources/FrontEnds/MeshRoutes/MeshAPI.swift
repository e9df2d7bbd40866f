import Calls
import HTTPAPI
import LocalAgent
import MeshCA
import MeshPolicy
import VaultCA

/// The mesh's routes reach the rest of the node through this.
public protocol MeshAPI: Sendable {
    /// Only servers have the CA, its Vault, and the record of calls.
    var authority: MeshAuthorityService? { get }
    var vault: VaultAuthority? { get }
    var calls: CallKeeper? { get }
    var tally: CallTally? { get }
    var credentials: (any MeshCredentials)? { get }
    var intentions: IntentionLedger? { get }

    /// The validity of further certificates, such as this node's own.
    func otherCertificates() async -> [CertificateTimes]
    /// The streams of this node's proxies.
    func proxies() async -> [ProxyStream]
}

extension MeshAPI {
    public var intentions: IntentionLedger? { nil }
    public var tally: CallTally? { nil }

    /// Both throw with Consul's text when there is no mesh.
    func requireAuthority() throws(APIError) -> MeshAuthorityService {
        guard let authority = self.authority else { throw .noMesh }
        return authority
    }

    func requireCredentials() throws(APIError) -> any MeshCredentials {
        guard let credentials = self.credentials else { throw .noMesh }
        return credentials
    }
}

public struct NoMesh: MeshAPI {
    public let authority: MeshAuthorityService? = nil
    public let vault: VaultAuthority? = nil
    public let calls: CallKeeper? = nil
    public let credentials: (any MeshCredentials)? = nil

    public init() {}
    public func otherCertificates() -> [CertificateTimes] { [] }
    public func proxies() -> [ProxyStream] { [] }
}

extension APIError {
    static let noMesh = APIError(500, "Connect must be enabled in order to use this endpoint")
}
