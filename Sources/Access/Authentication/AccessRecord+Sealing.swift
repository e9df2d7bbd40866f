import AccessPolicy
import ClusterAPI
import Cryptography
import Units

extension AccessRecord {
    /// The record with the hash of its content.
    public var hashed: Self {
        var record = self
        record.contentHash = Base64.encode(SHA256.hash(self.hashedBytes).bytes)
        return record
    }
}

extension AccessToken {
    /// The token as it is stored: with its secret under the cluster's key, and with the hashes of secret and content.
    public func sealed(_ secret: String, _ secrets: TokenSecrets) throws(ClusterError) -> AccessToken {
        var token = self
        token.secretHash = secrets.hash(secret)
        token.sealedSecret = try secrets.seal(secret, accessor: token.id)
        return token.hashed
    }
}
