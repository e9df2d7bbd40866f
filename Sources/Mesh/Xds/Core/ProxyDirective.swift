import Logging
import MeshPolicy
import Registry

/// An action for the shell of `ProxyCore`.
public enum ProxyDirective: Sendable {
    /// Pass each state of the source to the core, after a pause. Keys are loaded once for each directive.
    case follow(ProxySource, after: Duration = .zero)
    /// Pass on nothing more from the source, not even an answer that is under way.
    case unfollow(ProxySource)
    /// Give the streams their whole configuration.
    case send(ResourceSet, streams: [UInt64])
    /// End the streams. Each then calls `close`.
    case end(streams: [UInt64], XdsError)
    /// Carry out the `grantChecks` of this terminating gateway. Then call `granted`.
    case checkGrants(proxy: String)
    /// Ask a server for the certificate. Then call `fetched` or `notFetched`.
    case fetch(CertificateReference, gateway: String)
    /// Wait. Then call `resumeFetching`.
    case pauseFetching(CertificateReference, gateway: String, Duration)
    /// Ask for these host names in the certificate of a service.
    case nameLeaf(service: String, [String])
    /// Save the state soon, because it has changed.
    case save
    case log(Logger.Level, String, [String: String] = [:])
}

/// Something that is followed only while a proxy needs it.
public enum ProxySource: Hashable, Sendable {
    /// The certificate of a service.
    case leaf(String)
    /// The instances under one of the catalog's names, in lower case.
    case catalog(String)
    /// The instances of a service in another datacenter, or the mesh gateways of any.
    case far(ViewTopic)
    /// The services of the mesh.
    case directory
    /// All services of the catalog. This view is as large as the catalog.
    case overview
    /// The keys of an issuer of tokens.
    case tokenKeys(TokenProvider.Keys)
    /// The result of a prepared query.
    case query(QueryCall)
    /// The addresses of a far mesh gateway's host name.
    case host(String)
    /// Whether a failover target responds through its mesh gateways.
    case path(GatewayPath)
}
