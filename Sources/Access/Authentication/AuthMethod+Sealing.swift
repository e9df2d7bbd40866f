import AccessPolicy
import ClusterAPI
import Units

extension AuthMethod {
    /// The method as it is stored: with its secrets under the cluster's key.
    public func sealed(_ secrets: TokenSecrets) throws(ClusterError) -> AuthMethod {
        try self.changingSecrets { secret, what, context throws(ClusterError) in
            try secrets.seal(secret, what, context: context)
        }
    }

    public func opened(_ secrets: TokenSecrets) throws(ClusterError) -> AuthMethod {
        try self.changingSecrets { secret, what, context throws(ClusterError) in
            try secrets.open(secret, what, context: context)
        }
    }

    private func changingSecrets(
        _ change: (_ secret: String, _ what: String, _ context: String) throws(ClusterError) -> String
    ) throws(ClusterError) -> AuthMethod {
        var method = self
        for (field, name) in [
            (\AuthMethodSettings.clientSecret, "OIDCClientSecret"), (\.reviewerToken, "ServiceAccountJWT"),
        ] {
            let secret = self.settings[keyPath: field]
            if secret.isEmpty { continue }
            method.settings[keyPath: field] = Secret(
                try change(
                    secret.exposed, "\(name) of auth method \(self.name)", "\(Self.kind)/\(self.id)/\(name)"))
        }
        return method
    }
}
