/// The settings of the mesh's CA (see Consul's documentation, "Connect CA", provider `consul`). All times are in seconds.
public struct MeshAuthoritySettings: Sendable, Equatable, Codable {
    /// `LeafCertTTL`: the life of a service's certificate.
    public var leafLife = 72 * UnixSeconds.hour
    /// `IntermediateCertTTL`: the life of the certificate that signs leaves. It is renewed after half of this time.
    public var intermediateLife = 365 * UnixSeconds.day
    /// `RootCertTTL`. A change takes effect with the next root.
    public var rootLife = 3650 * UnixSeconds.day
    /// `CSRMaxPerSecond`: the largest number of requests that one server signs each second; 0 means no limit.
    public var requestsPerSecond = 50.0
    /// `CSRMaxConcurrent`. Stored for compatibility only; a signature takes less than a millisecond.
    public var requestsAtOnce = 0
    /// `SkipValidate`: allows leaves that live only one minute, for tests.
    public var isForTests = false

    public init() {}

    /// How long before its issue a certificate becomes valid, in seconds. A peer whose clock is slow by less than this
    /// accepts it. A peer with a fast clock accepts a leaf while its clock is ahead by less than the remaining life at
    /// renewal. That is 30 % of the leaf's life, or 21 of 72 hours.
    public static let backdating = UnixSeconds.hour

    /// The first invalid setting, with its name in the API; nil when all settings are valid.
    public var complaint: String? {
        let shortest = self.isForTests ? 60 : UnixSeconds.hour
        if self.leafLife < shortest {
            return "LeafCertTTL: must be at least \(self.isForTests ? "1m" : "1h")"
        }
        if self.leafLife > 365 * UnixSeconds.day { return "LeafCertTTL: must be at most 8760h" }
        if self.rootLife > 100 * 365 * UnixSeconds.day { return "RootCertTTL: must be at most 876000h" }
        if self.intermediateLife / 3 < self.leafLife {
            return "IntermediateCertTTL: must be at least 3 times LeafCertTTL"
        }
        if self.rootLife < self.intermediateLife { return "RootCertTTL: must be at least IntermediateCertTTL" }
        if !(0...1_000_000).contains(self.requestsPerSecond) { return "CSRMaxPerSecond: must be from 0 to 1000000" }
        if self.requestsAtOnce < 0 { return "CSRMaxConcurrent: must not be negative" }
        return nil
    }
}

/// Keys and certificates in PEM that an operator provides for the mesh's CA. The CA creates whatever is "".
public struct MeshAuthorityMaterial: Sendable, Equatable {
    /// The P-256 key of the intermediate certificate if there is one, otherwise the EC or RSA key of the root.
    public var privateKey: String
    /// Self-signed.
    public var rootCertificate: String
    /// The certificate that signs leaves, then the certificates between it and the root. The root's own key stays
    /// outside of the cluster.
    public var intermediateCertificate: String

    public init(privateKey: String = "", rootCertificate: String = "", intermediateCertificate: String = "") {
        self.privateKey = privateKey
        self.rootCertificate = rootCertificate
        self.intermediateCertificate = intermediateCertificate
    }

    /// The API shows this text instead of a secret. If a client sends it back, it means the current one.
    public static let hiddenKey = "hidden"
}
