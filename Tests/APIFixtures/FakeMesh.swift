import Calls
import LocalAgent
import MeshCA
import MeshPolicy
import MeshRoutes
import Synchronization
import VaultCA

/// A mesh whose parts a test adds after it has made the API.
public final class FakeMesh: MeshAPI {
    public struct Parts {
        public var authority: MeshAuthorityService?
        public var calls: CallKeeper?
        public var credentials: (any MeshCredentials)?
        public var proxies: @Sendable () -> [ProxyStream] = { [] }
    }

    private let parts = Mutex(Parts())

    public func change(_ body: (inout Parts) -> Void) { self.parts.withLock { body(&$0) } }

    public var authority: MeshAuthorityService? { self.parts.withLock { $0.authority } }
    public var vault: VaultAuthority? { nil }
    public var calls: CallKeeper? { self.parts.withLock { $0.calls } }
    public var credentials: (any MeshCredentials)? { self.parts.withLock { $0.credentials } }
    public func otherCertificates() -> [CertificateTimes] { [] }
    public func proxies() -> [ProxyStream] { self.parts.withLock { $0.proxies }() }
}
