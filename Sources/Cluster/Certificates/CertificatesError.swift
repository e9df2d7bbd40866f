import Units

/// All errors of this module. `description` is meant for an operator's terminal and never contains key material.
public enum CertificatesError: Error, Equatable, Sendable, CustomStringConvertible {
    /// A file could not be read, written or synced. `reason` is the system's error text.
    case file(path: String, reason: String)
    /// The file does not exist.
    case fileMissing(path: String)
    /// Other users can read a file that contains secrets. It is rejected until its mode is 0600 or stricter.
    case filePermissions(path: String, mode: String)
    /// The content of a file differs from what this module wrote.
    case fileDamaged(path: String, reason: String)
    case malformedToken(String)
    /// The token's MAC was made with another key than this cluster's.
    case tokenMACMismatch
    case tokenExpired(at: UnixSeconds, now: UnixSeconds)
    case tokenRole(expected: NodeRole, found: NodeRole)
    /// The token or certificate belongs to another cluster.
    case foreignCluster(expected: String, found: String)
    case malformedCertificate(String)
    /// The cluster's CA has issued no certificate of the chain.
    case untrustedCertificate(String)
    /// The other side says that the cluster has a newer CA than those that this side trusts.
    case keyReplaced
    /// The other side has the CA of the key with this number, which this side has replaced.
    case olderKey(UInt32)
    case certificateExpired(notAfter: UnixSeconds, now: UnixSeconds)
    case certificateNotYetValid(notBefore: UnixSeconds, now: UnixSeconds)
    case malformedIdentity(String)
    /// A certificate signing request was refused. The text names the field.
    case signingRefused(String)
    case malformedKey(String)
    /// A sealed value has been changed, or was sealed with another key or for another context.
    case sealBroken(String)
    case invalidSetting(String)

    public var description: String {
        switch self {
        case .file(let path, let reason): "\(Secret.shown(path: path)): \(reason)"
        case .fileMissing(let path): "\(Secret.shown(path: path)): no such file"
        case .filePermissions(let path, let mode):
            "\(path) holds a secret but has mode \(mode): run chmod 600 on it. Other users may have read it"
        case .fileDamaged(let path, let reason): "\(path) is damaged: \(reason)"
        case .malformedToken(let reason): "malformed join token: \(reason)"
        case .tokenMACMismatch: "the join token was not made with this cluster's key"
        case .tokenExpired(let expiry, let now):
            "the join token expired at \(expiry.date) (now \(now.date)): create a new one with serai cluster token"
        case .tokenRole(let expected, let found): "this is a join token for role \(found), role \(expected) is needed"
        case .foreignCluster(let expected, let found): "belongs to cluster \(found), this cluster is \(expected)"
        case .malformedCertificate(let reason): "malformed certificate: \(reason)"
        case .untrustedCertificate(let reason): "certificate not trusted: \(reason)"
        case .keyReplaced: "certificate not trusted: the cluster's key and its CA were replaced"
        case .olderKey(let number):
            "certificate not trusted: its CA belongs to key \(number) of this cluster, which was replaced"
        case .certificateExpired(let notAfter, let now):
            "certificate expired at \(notAfter.date) (now \(now.date)): renew it, or check the clock"
        case .certificateNotYetValid(let notBefore, let now):
            "certificate is valid only from \(notBefore.date) (now \(now.date)): check the clock"
        case .malformedIdentity(let reason): "malformed node identity: \(reason)"
        case .signingRefused(let reason): "certificate request refused: \(reason)"
        case .malformedKey(let reason): "malformed private key: \(reason)"
        case .sealBroken(let reason): "encrypted value can't be decrypted: \(reason)"
        case .invalidSetting(let reason): "invalid certificate setting: \(reason)"
        }
    }
}

/// Runs `body` and converts errors of libraries to this module's error.
func rethrowing<Value>(
    _ wrap: (String) -> CertificatesError, _ body: () throws -> Value
) throws(CertificatesError) -> Value {
    do {
        return try body()
    } catch let error as CertificatesError {
        throw error
    } catch {
        throw wrap("\(error)")
    }
}
