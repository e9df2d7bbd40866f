import AccessPolicy
import Authentication
import ClusterAPI
import Registry
import Synchronization

/// The state that logins and auth methods share. Only servers use it.
final class Logins: Sendable {
    /// Checks the credentials.
    let identities: any IdentityProviders
    let counts = Mutex(LoginCounts())

    init(_ identities: any IdentityProviders) { self.identities = identities }

    /// The living tokens of each auth method, by the method's create index.
    func tokens(in registry: Registry) -> [UInt64: Int] {
        self.counts.withLock { $0.count(in: registry, at: SystemClock.wallTime()) }
    }
}
