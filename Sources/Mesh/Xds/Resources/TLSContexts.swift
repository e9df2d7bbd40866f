import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import NIOCore
import SwiftProtobuf
import Units

// Both ends get their certificate and the roots over the stream. So a rotation changes no listener and closes no connection.

extension EnvoySdsSecretConfig {
    init(_ name: String) {
        self.init()
        self.name = name
        self.sdsConfig = .stream
    }

    init(_ certificate: ServedCertificate) {
        self.init(certificate.resource)
        var server = EnvoyGrpcService()
        server.envoyGrpc.clusterName = certificate.cluster
        self.sdsConfig.apiConfigSource.apiType = .grpc
        self.sdsConfig.apiConfigSource.transportApiVersion = .v3
        self.sdsConfig.apiConfigSource.grpcServices = [server]
    }
}

extension EnvoyTlsParameters {
    /// Set both versions, because Envoy as a client uses at most TLS 1.2 by default.
    fileprivate init(_ settings: TLSParameters) {
        self.init()
        self.tlsMinimumProtocolVersion = (settings.minimum ?? .v1_2).message
        self.tlsMaximumProtocolVersion = (settings.maximum ?? .v1_3).message
        self.cipherSuites = settings.cipherSuites.map(\.envoyName)
    }
}

extension TLSParameters.Version {
    fileprivate var message: EnvoyTlsParameters.TlsProtocol {
        switch self {
        case .v1_2: .tlsv12
        case .v1_3: .tlsv13
        }
    }
}

extension EnvoyUpstreamTlsContext {
    /// Accepts only the services that the endpoints can belong to, and no other service of the mesh. Without a
    /// validation context, Envoy would accept any certificate.
    init(to cluster: MeshCluster, _ settings: TLSParameters) {
        let identities: [EnvoyStringMatcher] = cluster.identities.flatMap(\.uris).map { .exact($0) }
        self.init(serverName: cluster.serverName, roots: MeshName.roots, identities: identities, settings)
    }

    /// - Parameter identities: at least one. Without any, Envoy accepts all that the roots have signed.
    init(serverName: String, roots: String, identities: [EnvoyStringMatcher], _ settings: TLSParameters) {
        self.init()
        self.sni = serverName
        self.commonTlsContext.tlsParams = EnvoyTlsParameters(settings)
        self.commonTlsContext.tlsCertificateSdsSecretConfigs = [EnvoySdsSecretConfig(MeshName.leaf)]
        var validation = EnvoyCommonTlsContext.CombinedCertificateValidationContext()
        validation.defaultValidationContext.matchTypedSubjectAltNames = identities.map { uri in
            var name = EnvoySubjectAltNameMatcher()
            name.sanType = .uri
            name.matcher = uri
            return name
        }
        validation.validationContextSdsSecretConfig = EnvoySdsSecretConfig(roots)
        self.commonTlsContext.combinedValidationContext = validation
    }
}

extension EnvoyUpstreamTlsContext {
    /// The context for a service outside of the mesh. Envoy reads the files itself, so only Envoy's user needs access to them.
    init(to service: ExternalService, _ settings: TLSParameters) {
        self.init()
        self.sni = service.serverName
        self.commonTlsContext.tlsParams = EnvoyTlsParameters(settings)
        var validation = EnvoyCertificateValidationContext()
        validation.trustedCa.filename = service.tls.caFile
        validation.matchTypedSubjectAltNames = service.certifiedNames.map { text in
            var name = EnvoySubjectAltNameMatcher()
            name.sanType = IPAddress(text) == nil ? .dns : .ipAddress
            // Envoy compares the usual spelling of an address.
            name.matcher = .exact((try? SocketAddress(ipAddress: text, port: 0))?.ipAddress ?? text)
            return name
        }
        self.commonTlsContext.validationContext = validation
        if !service.tls.certFile.isEmpty {
            var certificate = EnvoyTlsCertificate()
            certificate.certificateChain.filename = service.tls.certFile
            certificate.privateKey.filename = service.tls.keyFile
            self.commonTlsContext.tlsCertificates = [certificate]
        }
    }
}

extension EnvoyDownstreamTlsContext {
    /// Clients from the mesh must present a certificate.
    /// - Parameters:
    ///   - leaf: the name of the secret with the certificate that clients see.
    ///   - roots: the name of the secret that says which certificates are accepted.
    init(fromMesh settings: TLSParameters, protocol: ServiceProtocol, leaf: String, roots: String) {
        self.init(settings, `protocol`, leaves: [EnvoySdsSecretConfig(leaf)])
        self.commonTlsContext.validationContextSdsSecretConfig = EnvoySdsSecretConfig(roots)
        self.requireClientCertificate = Google_Protobuf_BoolValue(true)
    }

    /// Lets the handshake end after the sidecar has connected to its TCP service, because a caller tries another instance only if the
    /// handshake fails. Envoy answers the first message at once, and waits for a second one only when it has that connection. TLS 1.3
    /// needs a second one only if the server asks for another key share. All clients know this group, and send none for it.
    /// A caller on the same machine may be so quick that Envoy need not wait: `refuseWhileDead` limits that loss.
    mutating func awaitService() { self.commonTlsContext.tlsParams.ecdhCurves = ["P-256"] }

    /// Clients from outside need no certificate.
    /// - Parameter leaves: the client's server name decides which one it sees.
    init(fromOutside settings: TLSParameters, protocol: ServiceProtocol, leaves: [EnvoySdsSecretConfig]) {
        // The gateway translates, so browsers and gRPC clients may use HTTP/2 whatever the service speaks.
        self.init(settings, `protocol`.isHTTP ? .http2 : .tcp, leaves: leaves)
    }

    private init(_ settings: TLSParameters, _ protocol: ServiceProtocol, leaves: [EnvoySdsSecretConfig]) {
        self.init()
        self.commonTlsContext.tlsParams = EnvoyTlsParameters(settings)
        self.commonTlsContext.tlsCertificateSdsSecretConfigs = leaves
        switch `protocol` {
        case .tcp: break
        case .http: self.commonTlsContext.alpnProtocols = ["http/1.1"]
        case .http2, .grpc: self.commonTlsContext.alpnProtocols = ["h2", "http/1.1"]
        }
    }
}
