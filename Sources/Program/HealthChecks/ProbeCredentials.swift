import NIOSSL
import Sockets

/// The trusted CAs and the client certificate for probes with TLS. They are loaded and checked once for all probes.
public struct ProbeCredentials: Sendable, Equatable {
    /// Empty for the machine's trusted roots.
    private let authorities: [NIOSSLCertificate]
    /// The client certificate, then the certificates that lead to its root. Empty for no client certificate.
    private let chain: [NIOSSLCertificate]
    private let key: NIOSSLPrivateKey?

    /// Throws when the key does not belong to the first certificate.
    public init(authorities: [NIOSSLCertificate], chain: [NIOSSLCertificate] = [], key: NIOSSLPrivateKey? = nil) throws
    {
        self.authorities = authorities
        self.chain = chain
        self.key = key
        var configuration = TLSConfiguration.makeClientConfiguration()
        self.apply(to: &configuration)
        _ = try NIOSSLContext(configuration: configuration)
    }

    fileprivate func apply(to configuration: inout TLSConfiguration) {
        // Consul uses the same minimum for checks with the agent's TLS settings.
        configuration.minimumTLSVersion = .tlsv12
        if !self.authorities.isEmpty { configuration.trustRoots = .certificates(self.authorities) }
        configuration.certificateChain = self.chain.map { .certificate($0) }
        configuration.privateKey = self.key.map { .privateKey($0) }
    }
}

extension ProbeTLS {
    var configuration: TLSConfiguration {
        var configuration = TLSConfiguration.ofMachine
        self.credentials?.apply(to: &configuration)
        if self.skipVerify { configuration.certificateVerification = .none }
        return configuration
    }
}
