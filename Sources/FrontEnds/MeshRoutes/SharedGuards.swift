import AccessPolicy
import HTTPAPI
import MeshPolicy
import Registry

extension APIRequest {
    /// A required script in `proxy-defaults` guards all HTTP services, and spares TCP services. So only whoever may change that
    /// script may take a service away from it.
    /// - Parameter entry: the new `service-defaults`. Nil if they are deleted.
    func requireToKeepGuards(of service: String, becoming entry: ConfigEntry?, in registry: Registry) throws(APIError) {
        let settings: ServiceSettings = registry.serviceSettings(service).value
        guard settings.protocol.isHTTP, !registry.protocol(withDefaults: entry).isHTTP else { return }
        let isGuarded: Bool = settings.extensions.contains {
            $0.isShared && $0.isRequired && $0.isInbound && $0.needsHTTP && $0.kind != .authorization
                && $0.proxyType == ServiceInstance.sidecarKind
        }
        if isGuarded { try self.require(.write(.mesh)) }
    }
}
