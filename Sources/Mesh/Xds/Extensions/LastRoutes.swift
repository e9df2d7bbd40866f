import EnvoyProtocol
import FoundationEssentials
import SwiftProtobuf

extension EncodedResource {
    /// The route configuration with a route for every host and path, which responds with 404. Envoy asks no authorization server
    /// about a request without a route, and a later filter can give it one.
    func withLastRoutes() throws -> EncodedResource {
        var routes: EnvoyRouteConfiguration = try .init(serializedBytes: self.message.resource.value)
        if !routes.virtualHosts.contains(where: { $0.domains.contains("*") }) {
            var others: EnvoyVirtualHost = .init()
            (others.name, others.domains) = ("*", ["*"])
            routes.virtualHosts.append(others)
        }
        var last: EnvoyRoute = .init()
        // A script can leave a path without its first slash.
        last.match.prefix = ""
        last.directResponse.status = 404
        for host in routes.virtualHosts.indices { routes.virtualHosts[host].routes.append(last) }
        var result: EncodedResource = try .init(self.name, routes, clusters: self.clusters)
        for form in self.plainer { result.addPlainer(try form.withLastRoutes()) }
        return result
    }
}
