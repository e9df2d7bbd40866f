import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf

/// Tells the caller's proxy that a response comes from the destination's proxy, and whether the service has seen the request. The
/// status can't tell that: a service may send any status after it has done the work.
enum RetryHint {
    /// Every route removes this header from responses. Envoy adds it to its own responses after that. A proxy that only passes bytes
    /// can't remove it, so its value ends with the identity of the caller. No other caller retries.
    static let header: String = "x-serai-outdated-connection"

    /// Begins the value if the service has closed its connection without a response. Otherwise the request has not reached it.
    fileprivate static let resetPrefix: String = "reset "

    /// By Envoy's response flags: the connection to the service has failed, or the service has ended or reset it.
    static var mappers: [EnvoyResponseMapper] {
        [(["UF"], ""), (["UC", "UR"], Self.resetPrefix)].map { (flags: [String], prefix: String) in
            var hint = EnvoyHeaderValueOption()
            (hint.header.key, hint.header.value) = (Self.header, prefix + "%DOWNSTREAM_PEER_URI_SAN%")
            var mapper = EnvoyResponseMapper()
            mapper.filter.responseFlagFilter.flags = flags
            mapper.headersToAdd = [hint]
            return mapper
        }
    }
}

extension EnvoyRouteConfiguration {
    /// Retries by the hints of the next proxy. Only for routes that lead into the mesh.
    mutating func retryRefusals(of caller: ServiceIdentity) {
        func hints(_ prefix: String) -> [EnvoyHeaderMatcher] {
            caller.uris.map { uri in
                var header = EnvoyHeaderMatcher()
                header.name = RetryHint.header
                header.stringMatch = .exact(prefix + uri, ignoringCase: true)
                return header
            }
        }
        let (unseen, reset): ([EnvoyHeaderMatcher], [EnvoyHeaderMatcher]) = (hints(""), hints(RetryHint.resetPrefix))
        for host in self.virtualHosts.indices {
            for place in self.virtualHosts[host].routes.indices
            where self.virtualHosts[host].routes[place].route.hasRetryPolicy {
                var policy: EnvoyRetryPolicy = self.virtualHosts[host].routes[place].route.retryPolicy
                policy.retriableHeaders =
                    policy.retryOn.split(separator: ",").contains("reset") ? unseen + reset : unseen
                policy.retryOn += ",retriable-headers"
                self.virtualHosts[host].routes[place].route.retryPolicy = policy
            }
        }
    }
}
