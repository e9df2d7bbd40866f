import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

/// Puts the caller's identity into the dynamic metadata `consul`, where scripts and log formats written for Consul look for it.
enum CallerMetadata {
    static let filterName: String = "caller"

    /// It reads the certificate, because a caller can write into `X-Forwarded-Client-Cert`.
    static let statements: String = """
        local peer = request:streamInfo():downstreamSslConnection()
        local uri = peer and peer:uriSanPeerCertificate()[1] or ""
        local domain, namespace, datacenter, service = uri:match("^spiffe://([^/]+)/ns/([^/]+)/dc/([^/]+)/svc/(.+)$")
        if service then
          local metadata = request:streamInfo():dynamicMetadata()
          metadata:set("consul", "trust-domain", domain)
          metadata:set("consul", "partition", "default")
          metadata:set("consul", "namespace", namespace)
          metadata:set("consul", "datacenter", datacenter)
          metadata:set("consul", "service", (service:gsub("%%(%x%x)", function(hex) return string.char(tonumber(hex, 16)) end)))
        end
        """
}

extension ProxySnapshot {
    /// The first filter for inbound requests, so that the log names denied callers, too. Empty if nothing can read the metadata.
    var callerFilters: [EnvoyHttpFilter] {
        get throws {
            let logs: AccessLogs = self.settings.accessLogs
            let format: String = logs.isEnabled ? logs.textFormat + logs.jsonFormat : ""
            let isRead: Bool = self.settings.extensions.contains { $0.isInbound && $0.kind != .propertyOverride }
            guard isRead || format.asciiLowercased.contains("metadata") else { return [] }
            var script: EnvoyLua = .init()
            script.defaultSourceCode.inlineString =
                "function envoy_on_request(request)\n\(CallerMetadata.statements)\nend"
            return [try EnvoyHttpFilter(CallerMetadata.filterName, script)]
        }
    }
}
