import HTTPAPI
import LocalAgent
import MeshCA
import MeshPolicy
import Synchronization
import VaultCA

/// The certificates of the mesh, and who signs them.
public struct MeshAPI: Sendable {
    /// Both are only set on servers.
    public var authority: MeshAuthorityService?
    public var vault: VaultAuthority?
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

/// What the mesh's routes need of the rest of the agent. The agent sets these parts before it opens its listeners.
public final class MeshParts: Sendable {
    private struct State {
        var access = MeshAPI()
        var traffic: TrafficStore?
        var proxies: @Sendable () async -> [ProxyStream] = { [] }
    }

    private let state = Mutex(State())

    public init() {}

    public func set(_ access: MeshAPI) { self.state.withLock { $0.access = access } }

    /// - Parameter traffic: nil on a client agent.
    public func set(traffic: TrafficStore?) { self.state.withLock { $0.traffic = traffic } }

    /// - Parameter proxies: returns the streams of this agent's proxies.
    public func set(proxies: @escaping @Sendable () async -> [ProxyStream]) {
        self.state.withLock { $0.proxies = proxies }
    }

    public var access: MeshAPI { self.state.withLock { $0.access } }
    var traffic: TrafficStore? { self.state.withLock { $0.traffic } }
    public var proxies: @Sendable () async -> [ProxyStream] { self.state.withLock { $0.proxies } }

    /// Throws with Consul's text when there is no mesh.
    func authority() throws(APIError) -> MeshAuthorityService {
        guard let authority = self.access.authority else { throw .noMesh }
        return authority
    }

    func credentials() throws(APIError) -> any MeshCredentials {
        guard let credentials = self.access.credentials else { throw .noMesh }
        return credentials
    }
}

extension APIError {
    static let noMesh = APIError(500, "Connect must be enabled in order to use this endpoint")
}
