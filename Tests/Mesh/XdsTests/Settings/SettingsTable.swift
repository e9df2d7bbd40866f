import MeshPolicy

/// What each setting does. `SettingsTableTests` describes the format.
enum SettingsTable {
    static let text = [
        Self.defaults, Self.mesh, Self.intentions, Self.providers, Self.chains, Self.gateways, Self.routes,
        Self.registrations,
    ].joined(separator: "\n")

    // MARK: - Fields that occur in several places

    static func limits(_ path: String) -> String {
        #"""
        obeyed \#(path).MaxConnections 7
        obeyed \#(path).MaxPendingRequests 7
        obeyed \#(path).MaxConcurrentRequests 7
        """#
    }

    static func health(_ path: String) -> String {
        #"""
        obeyed \#(path).PassiveHealthCheck.Interval "7s"
        obeyed \#(path).PassiveHealthCheck.MaxFailures 7
        obeyed \#(path).PassiveHealthCheck.EnforcingConsecutive5xx 0
        obeyed \#(path).PassiveHealthCheck.MaxEjectionPercent 0
        obeyed \#(path).PassiveHealthCheck.BaseEjectionTime "7s"
        obeyed \#(path).PassiveHealthCheck.BaseEjectionTime 0
        obeyed \#(path).PassiveHealthCheck.Consecutive5xx 7
        obeyed \#(path).PassiveHealthCheck.ConsecutiveGatewayFailure 7
        obeyed \#(path).PassiveHealthCheck.EnforcingConsecutiveGatewayFailure 7
        """#
    }

    static func upstream(_ path: String) -> String {
        #"""
        refused \#(path).EnvoyListenerJSON "{}"
        refused \#(path).EnvoyClusterJSON "{}"
        obeyed \#(path).Protocol "tcp"
        warned \#(path).Protocol "htp"
        obeyed \#(path).ConnectTimeoutMs 7
        obeyed \#(path).MeshGateway.Mode "local"
        warned \#(path).MeshGateway.Mode "near"
        obeyed \#(path).BalanceOutboundConnections "exact_balance"
        \#(Self.limits(path + ".Limits"))
        harmful \#(path).Limits.MaxConnections 0
        harmful \#(path).Limits.MaxPendingRequests 0
        harmful \#(path).Limits.MaxConcurrentRequests 0
        \#(Self.health(path))
        """#
    }

    static func headers(_ paths: String...) -> String {
        paths.map { path in
            #"""
            obeyed \#(path).Add {"x-a":"1"}
            obeyed \#(path).Set {"x-a":"1"}
            obeyed \#(path).Remove ["x-a"]
            """#
        }.joined(separator: "\n")
    }

    static func tls(_ path: String, _ prefix: String = "TLS") -> String {
        #"""
        obeyed \#(path).\#(prefix)MinVersion "TLSv1_3"
        obeyed \#(path).\#(prefix)MaxVersion "TLSv1_2"
        obeyed \#(path).CipherSuites ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]
        """#
    }

    static let claim = #""JWT":{"Providers":[{"Name":"p","VerifyClaims":[{"Path":["role"],"Value":"a"}]}]}"#

    static func token(_ path: String) -> String {
        #"""
        obeyed \#(path)JWT.Providers.Name "q"
        obeyed \#(path)JWT.Providers.VerifyClaims.Path ["team"]
        obeyed \#(path)JWT.Providers.VerifyClaims.Value "b"
        """#
    }

    static func retries(_ path: String) -> String {
        #"""
        obeyed \#(path).NumRetries 7
        always \#(path).RetryOnConnectFailure true
        obeyed \#(path).RetryOn ["5xx"]
        obeyed \#(path).RetryOnStatusCodes [503]
        """#
    }

    static func timeouts(_ path: String) -> String {
        #"""
        obeyed \#(path).RequestTimeout "60s"
        obeyed \#(path).RequestTimeout "-1s"
        obeyed \#(path).IdleTimeout "7s"
        obeyed \#(path).IdleTimeout "-1s"
        """#
    }

    // MARK: - Settings of proxies

    static let exposed = #""Expose":{"Paths":[{"Path":"/h","LocalPathPort":8080,"ListenerPort":9000}]}"#

    static let exposure = #"""
        obeyed MeshGateway.Mode "local"
        # test_mesh_exposed_checks.py
        elsewhere Expose.Checks true
        obeyed Expose.Paths.Path "/i"
        obeyed Expose.Paths.LocalPathPort 7
        obeyed Expose.Paths.ListenerPort 7
        obeyed Expose.Paths.Protocol "http2"
        describes Expose.Paths.ParsedFromCheck true
        obeyed Mode "transparent"
        always MutualTLSMode "strict"
        """#

    private static func extensions(of entry: String) -> String {
        #"""
        entry {\#(entry),"EnvoyExtensions":[{"Name":"builtin/lua","Arguments":{"Listener":"inbound","Script":"a = 1"}}]}
        refused EnvoyExtensions.Name "builtin/aws/lambda"
        obeyed EnvoyExtensions.Required true
        obeyed EnvoyExtensions.Arguments {"Listener":"inbound","Script":"a = 2"}
        warned EnvoyExtensions.ConsulVersion ">= 1.16.0"
        warned EnvoyExtensions.EnvoyVersion ">= 1.26.0"
        """#
    }

    static let shared = #"""
        \#(Self.exposure)
        warned MutualTLSMode "permissive"
        """#

    /// `EnvoyBootstrapTests` tests these.
    static let bootstrap = #"""
        elsewhere Config.envoy_dogstatsd_url "udp://${HOST_IP}:8125"
        elsewhere Config.envoy_extra_static_clusters_json "{},{}"
        elsewhere Config.envoy_extra_static_listeners_json "{}"
        elsewhere Config.envoy_extra_stats_sinks_json "{}"
        warned Config.envoy_extra_stats_sinks_json "{"
        elsewhere Config.envoy_prometheus_bind_addr ":9102"
        warned Config.envoy_prometheus_bind_addr "9102"
        elsewhere Config.envoy_stats_bind_addr "[::1]:9103"
        elsewhere Config.envoy_stats_flush_interval "1s"
        warned Config.envoy_stats_flush_interval "1h"
        elsewhere Config.envoy_stats_tags ["team=shop"]
        elsewhere Config.envoy_statsd_url "udp://127.0.0.1:8125"
        warned Config.envoy_statsd_url "127.0.0.1:8125"
        """#

    static let tracing = #"""
        obeyed Config.envoy_tracing_json "{\"http\":{\"name\":\"a\",\"typed_config\":{\"@type\":\"type.googleapis.com/a\"}}}"
        obeyed Config.envoy_listener_tracing_json "{\"provider\":{\"name\":\"a\",\"typed_config\":{\"@type\":\"type.googleapis.com/a\"}}}"
        warned Config.envoy_listener_tracing_json "{}"
        """#

    static let sidecarConfig = #"""
        obeyed Config.protocol "grpc"
        warned Config.protocol "htp"
        obeyed Config.connect_timeout_ms 7
        obeyed Config.bind_address "10.0.0.7"
        obeyed Config.bind_port "7"
        warned Config.bind_port 70000
        obeyed Config.handshake_timeout_ms 7
        obeyed Config.local_connect_timeout_ms 7
        obeyed Config.local_idle_timeout_ms 7
        obeyed Config.local_request_timeout_ms 7
        warned Config.local_request_timeout_ms "7s"
        obeyed Config.max_inbound_connections 7
        warned Config.max_inbound_connections -7
        obeyed Config.balance_inbound_connections "exact_balance"
        warned Config.limits {"max_connections":7}
        obeyed Config.max_request_headers_kb 96
        warned Config.max_request_headers_kb 8193
        warned Config.xds_fetch_timeout_ms 7
        warned Config.envoy_tracing_json "{}"
        \#(Self.tracing)
        warned Config.protocl "http"
        \#(Self.bootstrap)
        """#

    static let bound = #""envoy_gateway_bind_addresses":{"a":{"address":"10.0.0.3"}}"#

    static let gatewayConfig = #"""
        obeyed Config.max_request_headers_kb 97
        obeyed Config.envoy_gateway_no_default_bind "true"
        obeyed Config.envoy_mesh_gateway_no_default_bind true
        obeyed Config.envoy_gateway_bind_tagged_addresses true
        obeyed Config.envoy_gateway_bind_addresses.address "10.0.0.4"
        warned Config.envoy_gateway_bind_addresses.address "gate.example"
        warned Config.envoy_dns_discovery_type "LOGICAL_DNS"
        warned Config.envoy_gateway_remote_tcp_keepalive_time 7
        """#

    static let trusted = #""envoy_gateway_trusted_proxies":["10.0.0.0/8"]"#

    /// - Parameter wrong: the verdict for wrong values.
    static func edge(wrong: String) -> String {
        #"""
        obeyed Config.envoy_gateway_trusted_proxies ["fd00::/8","10.0.0.1"]
        obeyed Config.envoy_gateway_trusted_proxies []
        always Config.envoy_gateway_trusted_proxies ["10.0.0.0/8","10.1.2.3/8"]
        \#(wrong) Config.envoy_gateway_trusted_proxies ["lb.example"]
        \#(wrong) Config.envoy_gateway_trusted_proxies ["10.0.0.0/33"]
        obeyed Config.envoy_gateway_trusted_hops 2
        obeyed Config.envoy_gateway_trusted_hops 0
        \#(wrong) Config.envoy_gateway_trusted_hops -1
        obeyed Config.envoy_gateway_proxy_protocol true
        \#(wrong) Config.envoy_gateway_proxy_protocol "v2"
        obeyed Config.envoy_gateway_https_redirect_port 443
        \#(wrong) Config.envoy_gateway_https_redirect_port 70000
        """#
    }

    static let defaults = #"""
        entry {"Kind":"service-defaults","Name":"web","Protocol":"http",\#(Self.exposed),"UpstreamConfig":{"Overrides":[{"Name":"api"}]}}
        \#(Self.shared)
        obeyed Protocol "grpc"
        warned Protocol "htp"
        refused ExternalSNI "x y"
        obeyed MaxInboundConnections 7
        obeyed LocalConnectTimeoutMs 7
        obeyed LocalRequestTimeoutMs 7
        obeyed MaxRequestHeadersKB 96
        refused MaxRequestHeadersKB 8193
        obeyed BalanceInboundConnections "exact_balance"
        refused UpstreamConfig.Defaults.Name "api"
        refused UpstreamConfig.Defaults.Peer "east"
        \#(Self.upstream("UpstreamConfig.Defaults"))
        \#(Self.upstream("UpstreamConfig.Overrides"))
        entry {"Kind":"service-defaults","Name":"web","Protocol":"http","UpstreamConfig":{"Overrides":[{"Name":"x","ConnectTimeoutMs":7}]}}
        obeyed UpstreamConfig.Overrides.Name "api"
        obeyed RateLimits.InstanceLevel.RequestsPerSecond 7
        warned RateLimits.InstanceLevel.RequestsMaxBurst 7
        entry {"Kind":"service-defaults","Name":"web","RateLimits":{"InstanceLevel":{"RequestsPerSecond":1,"Routes":[{"PathExact":"/a","RequestsPerSecond":1}]}}}
        obeyed RateLimits.InstanceLevel.RequestsMaxBurst 7
        obeyed RateLimits.InstanceLevel.Routes.PathExact "/b"
        obeyed RateLimits.InstanceLevel.Routes.RequestsPerSecond 7
        obeyed RateLimits.InstanceLevel.Routes.RequestsMaxBurst 7
        entry {"Kind":"service-defaults","Name":"web","RateLimits":{"InstanceLevel":{"Routes":[{"PathPrefix":"/a","RequestsPerSecond":1}]}}}
        obeyed RateLimits.InstanceLevel.Routes.PathPrefix "/b"
        entry {"Kind":"service-defaults","Name":"web","RateLimits":{"InstanceLevel":{"Routes":[{"PathRegex":"/a","RequestsPerSecond":1}]}}}
        obeyed RateLimits.InstanceLevel.Routes.PathRegex "/b"
        entry {"Kind":"service-defaults","Name":"web","Mode":"transparent"}
        obeyed MutualTLSMode "permissive"
        entry {"Kind":"service-defaults","Name":"shop","Protocol":"http"}
        obeyed ExternalSNI "x"
        \#(Self.extensions(of: #""Kind":"service-defaults","Name":"web""#))
        \#(Self.extensions(of: #""Kind":"proxy-defaults","Config":{"protocol":"http"}"#))
        entry {"Kind":"service-defaults","Name":"cron"}
        obeyed TransparentProxy.OutboundListenerPort 7
        entry {"Kind":"service-defaults","Name":"api","Protocol":"http"}
        obeyed TransparentProxy.DialedDirectly true
        entry {"Kind":"service-defaults","Name":"out","Destination":{"Addresses":["out.example"],"Port":443}}
        obeyed Destination.Addresses ["far.example"]
        obeyed Destination.Port 7
        entry {"Kind":"proxy-defaults","Config":{"protocol":"http",\#(Self.bound)},\#(Self.exposed)}
        \#(Self.shared)
        \#(Self.sidecarConfig)
        \#(Self.gatewayConfig)
        obeyed Config.envoy_gateway_bind_addresses.port 80
        refused Config.bind_address "web.example"
        obeyed Config.opentelemetry_address "collector.example:4317"
        warned Config.envoy_tracing_json "{"
        refused Config.envoy_listener_tracing_json {"verbose":true}
        obeyed TransparentProxy.OutboundListenerPort 7
        obeyed TransparentProxy.DialedDirectly true
        refused FailoverPolicy {"Mode":"order-by-locality"}
        obeyed PrioritizeByLocality.Mode "failover"
        refused PrioritizeByLocality.Mode "near"
        obeyed AccessLogs.Enabled true
        entry {"Kind":"proxy-defaults","Config":{"protocol":"http","opentelemetry_address":"c.example:1"},"AccessLogs":{"Enabled":true}}
        obeyed Config.opentelemetry_percent 0
        obeyed AccessLogs.DisableListenerLogs true
        obeyed AccessLogs.Type "stderr"
        obeyed AccessLogs.JSONFormat "{\"a\":\"b\"}"
        obeyed AccessLogs.TextFormat "a"
        entry {"Kind":"proxy-defaults","Config":{"protocol":"http"},"AccessLogs":{"Enabled":true,"Type":"file","Path":"/a"}}
        obeyed AccessLogs.Path "/b"
        entry {"Kind":"proxy-defaults","Config":{"protocol":"http",\#(Self.trusted)}}
        \#(Self.edge(wrong: "refused"))
        """#

    static let mesh = #"""
        entry {"Kind":"mesh"}
        obeyed TransparentProxy.MeshDestinationsOnly true
        # The servers check it at a write: test_mesh_permissive.py.
        elsewhere AllowEnablingPermissiveMutualTLS true
        always ValidateClusters true
        \#(Self.tls("TLS.Incoming"))
        \#(Self.tls("TLS.Outgoing"))
        obeyed HTTP.SanitizeXForwardedClientCert true
        refused HTTP.Incoming.RequestNormalization.InsecureDisablePathNormalization true
        always HTTP.Incoming.RequestNormalization.MergeSlashes false
        obeyed HTTP.Incoming.RequestNormalization.MergeSlashes true
        always HTTP.Incoming.RequestNormalization.PathWithEscapedSlashesAction "IMPLEMENTATION_SPECIFIC_DEFAULT"
        obeyed HTTP.Incoming.RequestNormalization.PathWithEscapedSlashesAction "UNESCAPE_AND_FORWARD"
        obeyed HTTP.Incoming.RequestNormalization.HeadersWithUnderscoresAction "DROP_HEADER"
        warned Peering.PeerThroughMeshGateways true
        entry {"Kind":"exported-services","Services":[{"Name":"web","Consumers":[{"Peer":"east"}]}]}
        obeyed Services.Name "out"
        obeyed Services.Consumers.Peer "west"
        entry {"Kind":"service-defaults","Name":"web","Protocol":"http","UpstreamConfig":{"Overrides":[{"Name":"api","ConnectTimeoutMs":7}]}}
        obeyed UpstreamConfig.Overrides.Peer "east"
        """#

    static let registrations = #"""
        proxy web {"DestinationServiceName":"web","LocalServicePort":8080,\#(Self.exposed),"Upstreams":[{"DestinationName":"api","LocalBindPort":1}]}
        \#(Self.exposure)
        \#(Self.sidecarConfig)
        warned Config.local_request_timeout_ms 60000
        warned Config.envoy_gateway_no_default_bind true
        warned Config.opentelemetry_address "collector.example:4317"
        warned Config.envoy_tracing_json "{"
        warned Config.envoy_listener_tracing_json "{\"verbose\":7}"
        obeyed DestinationServiceName "shop"
        describes DestinationServiceID "web-1"
        obeyed LocalServiceAddress "10.0.0.7"
        obeyed LocalServicePort 7
        obeyed LocalServicePorts [{"Name":"admin","Port":7}]
        warned LocalServicePorts [{"Name":"admin"}]
        obeyed LocalServiceSocketPath "/web.sock"
        warned Mode "invisible"
        warned MutualTLSMode "permissive"
        warned AccessLogs {"Enabled":true}
        always AccessLogs {"Enabled":false}
        warned EnvoyExtensions [{"Name":"builtin/lua"}]
        obeyed Upstreams.DestinationName "shop"
        obeyed Upstreams.DestinationPort "admin"
        obeyed Upstreams.DestinationType "prepared_query"
        obeyed Upstreams.DestinationPeer "east"
        warned Upstreams.DestinationPeer "far"
        warned Upstreams.Datacenter "east.peer"
        warned Upstreams.DestinationNamespace "team"
        always Upstreams.DestinationNamespace "default"
        warned Upstreams.DestinationPartition "team"
        obeyed Upstreams.Datacenter "dc2"
        warned Upstreams.Datacenter "dc9"
        obeyed Upstreams.LocalBindAddress "10.0.0.7"
        obeyed Upstreams.LocalBindPort 7
        warned Upstreams.LocalBindPort 70000
        warned Upstreams.LocalBindSocketMode "0660"
        obeyed Upstreams.MeshGateway.Mode "local"
        warned Upstreams.MeshGateway.Mode "near"
        warned MeshGateway.Mode "near"
        obeyed Upstreams.Config.protocol "tcp"
        obeyed Upstreams.Config.connect_timeout_ms 7
        obeyed Upstreams.Config.ConnectTimeoutMs 7
        obeyed Upstreams.Config.balance_outbound_connections "exact_balance"
        obeyed Upstreams.Config.limits [{"MaxConnections":"7"}]
        obeyed Upstreams.Config.limits.max_connections 7
        obeyed Upstreams.Config.limits.max_pending_requests 7
        obeyed Upstreams.Config.limits.max_concurrent_requests 7
        harmful Upstreams.Config.limits.max_concurrent_requests 0
        warned Upstreams.Config.limits.max_retries 7
        obeyed Upstreams.Config.passive_health_check.interval "7s"
        obeyed Upstreams.Config.passive_health_check.base_ejection_time 7000000000
        obeyed Upstreams.Config.passive_health_check.base_ejection_time 0
        obeyed Upstreams.Config.passive_health_check.max_failures 7
        obeyed Upstreams.Config.passive_health_check.enforcing_consecutive_5xx 0
        obeyed Upstreams.Config.passive_health_check.max_ejection_percent 0
        warned Upstreams.Config.passive_health_check.max_ejection_percent 101
        warned Upstreams.Config.envoy_cluster_json "{}"
        warned Upstreams.Config.bind_port 7
        proxy web {"DestinationServiceName":"web","Mode":"transparent","Upstreams":[{"DestinationName":"api","LocalBindSocketPath":"/a"}]}
        obeyed TransparentProxy.OutboundListenerPort 7
        obeyed TransparentProxy.outbound_listener_port 7
        # Callers read it from the catalog: RedirectionTests.
        elsewhere TransparentProxy.DialedDirectly true
        obeyed Upstreams.LocalBindSocketPath "/b"
        obeyed Upstreams.LocalBindSocketMode "0660"
        warned Upstreams.LocalBindSocketMode "rw"
        warned Upstreams.LocalBindPort 7
        proxy exit {"Config":{\#(Self.bound)}}
        \#(Self.tracing)
        \#(Self.gatewayConfig)
        \#(Self.bootstrap)
        obeyed Config.envoy_gateway_bind_addresses.port 7
        obeyed Config.connect_timeout_ms 7
        warned Config.bind_address "10.0.0.7"
        warned Config.max_inbound_connections 7
        warned Expose {"Checks":true}
        warned MeshGateway.Mode "local"
        warned Config.envoy_gateway_trusted_proxies ["10.0.0.0/8"]
        warned Config.envoy_gateway_trusted_hops 2
        warned Config.envoy_gateway_proxy_protocol true
        warned Config.envoy_gateway_https_redirect_port 443
        proxy gate {"Config":{\#(Self.trusted)}}
        \#(Self.edge(wrong: "warned"))
        proxy front {"Config":{\#(Self.trusted)}}
        \#(Self.edge(wrong: "warned"))
        proxy gate {"Config":{\#(Self.bound)}}
        \#(Self.tracing)
        \#(Self.gatewayConfig)
        warned Config.envoy_gateway_bind_addresses.port 7
        obeyed Config.connect_timeout_ms 7
        proxy front {}
        harmful Config.envoy_gateway_proxy_protocol true
        warned Config.envoy_gateway_trusted_hops 2
        \#(Self.tracing)
        warned Config.envoy_gateway_no_default_bind true
        obeyed Config.envoy_gateway_bind_addresses [{"a":[{"address":"10.0.0.3"}]},{"b":[{"address":"10.0.0.4"}]}]
        obeyed Config.connect_timeout_ms 7
        """#
}
