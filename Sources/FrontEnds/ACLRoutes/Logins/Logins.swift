import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Registry
import Synchronization

/// The state that logins and auth methods share. Only servers use it.
final class Logins: Sendable {
    /// Checks the credentials.
    let identities: any IdentityProviders
    let reserve: Mutex<LoginReserve> = Mutex(LoginReserve())

    init(_ identities: any IdentityProviders) { self.identities = identities }
}

extension HTTPAPI {
    /// Nil unless this is a server with access control.
    var serverCallers: ServerCallers? { self.callers as? ServerCallers }

    /// The living tokens of each auth method, by the method's create index.
    func loginTokens(in registry: Registry) -> [UInt64: Int] {
        self.serverCallers?.logins.withLock { $0.count(in: registry, at: SystemClock.wallTime()) } ?? [:]
    }
}
