// The rows for entries that decide who may call, and where calls go.

extension SettingsTable {
    // MARK: - Intentions and tokens

    static func permission(_ fields: String) -> String {
        #"entry {"Kind":"service-intentions","Name":"web","Sources":[{"Name":"a","Permissions":[{"Action":"allow",\#(fields)}]}]}"#
    }

    /// A row for each way to test a header or parameter.
    static func tests(_ path: String, _ kinds: [String], in entry: (String) -> String) -> String {
        kinds.map { "\(entry(#"{"Name":"x-a","\#($0)":"a"}"#))\nobeyed \(path).\($0) \"b\"" }.joined(separator: "\n")
            + "\n" + #"""
                obeyed \#(path).Name "x-b"
                refused \#(path).Present true
                obeyed \#(path) [{"Name":"x-a","Present":true}]
                """#
    }

    static let intentions = #"""
        entry {"Kind":"service-intentions","Name":"web",\#(Self.claim),"Sources":[{"Name":"a","Action":"allow"}]}
        \#(Self.token(""))
        obeyed Sources.Name "b"
        obeyed Sources.Peer "east"
        obeyed Sources.Action "deny"
        describes Sources.Precedence 1
        always Sources.Type "consul"
        describes Sources.Description "x"
        describes Sources.LegacyID "11111111-2222-3333-4444-555555555555"
        describes Sources.LegacyMeta {"a":"b"}
        describes Sources.LegacyCreateTime "2020-01-01T00:00:00Z"
        describes Sources.LegacyUpdateTime "2020-01-01T00:00:00Z"
        \#(Self.permission(#""HTTP":{"Methods":["GET"]},\#(Self.claim)"#))
        \#(Self.token("Sources.Permissions."))
        \#(Self.permission(#""HTTP":{"Methods":["GET"]}"#))
        obeyed Sources.Permissions.Action "deny"
        obeyed Sources.Permissions.HTTP.PathExact "/a"
        obeyed Sources.Permissions.HTTP.PathPrefix "/a"
        obeyed Sources.Permissions.HTTP.PathRegex "/a"
        obeyed Sources.Permissions.HTTP.Methods ["PUT"]
        \#(Self.tests("Sources.Permissions.HTTP.Header", ["Regex", "Prefix", "Suffix", "Contains", "Exact"]) { Self.permission(#""HTTP":{"Header":[\#($0)]}"#) })
        obeyed Sources.Permissions.HTTP.Header.IgnoreCase true
        obeyed Sources.Permissions.HTTP.Header.Invert true
        """#

    static let written =
        #""Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"JWKS":"\#(SettingsScene.keySets.first)"}}"#

    static let providers = #"""
        entry {\#(Self.written),"Forwarding":{"HeaderName":"x-a"}}
        obeyed JSONWebKeySet.Local.JWKS "\#(SettingsScene.keySets.second)"
        warned JSONWebKeySet.Local.JWKS "e30="
        obeyed Issuer "i"
        obeyed Audiences ["a"]
        obeyed Locations.QueryParam.Name "a"
        obeyed Locations.Cookie.Name "a"
        obeyed Forwarding.HeaderName "x-b"
        obeyed Forwarding.PadForwardPayloadHeader true
        obeyed ClockSkewSeconds 7
        obeyed CacheConfig.Size 7
        entry {\#(Self.written),"Locations":[{"Header":{"Name":"x-a"}}]}
        obeyed Locations.Header.Name "x-b"
        obeyed Locations.Header.ValuePrefix "a"
        obeyed Locations.Header.Forward true
        entry {"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"Filename":"/a"}}}
        obeyed JSONWebKeySet.Local.Filename "/b"
        entry {"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Remote":{"URI":"https://a.example"}}}
        obeyed JSONWebKeySet.Remote.URI "https://b.example"
        obeyed JSONWebKeySet.Remote.CacheDuration "7s"
        always JSONWebKeySet.Remote.FetchAsynchronously true
        always JSONWebKeySet.Remote.UseSNI true
        warned JSONWebKeySet.Remote.RequestTimeoutMs 7
        warned JSONWebKeySet.Remote.RetryPolicy {"NumRetries":7}
        warned JSONWebKeySet.Remote.JWKSCluster.DiscoveryType "STATIC"
        warned JSONWebKeySet.Remote.JWKSCluster.ConnectTimeout "7s"
        refused JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.CaCertificateProviderInstance {"InstanceName":"a"}
        obeyed JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.TrustedCA.Filename "/a"
        refused JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.TrustedCA.EnvironmentVariable "A"
        obeyed JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.TrustedCA.InlineString "a"
        obeyed JSONWebKeySet.Remote.JWKSCluster.TLSCertificates.TrustedCA.InlineBytes "YQ=="
        """#

    // MARK: - Chains

    static func router(_ match: String) -> String {
        #"entry {"Kind":"service-router","Name":"api","Routes":[{"Match":{"HTTP":{\#(match)}}}]}"#
    }

    static func resolver(_ fields: String) -> String {
        #"entry {"Kind":"service-resolver","Name":"api",\#(SettingsScene.subsets),\#(fields)}"#
    }

    static let chains = #"""
        \#(Self.router(#""Methods":["GET"]"#))
        obeyed Routes.Match.HTTP.Methods ["PUT"]
        obeyed Routes.Match.HTTP.PathExact "/a"
        obeyed Routes.Match.HTTP.PathPrefix "/a"
        obeyed Routes.Match.HTTP.PathRegex "/a"
        \#(Self.router(#""PathRegex":"/a""#))
        warned Routes.Match.HTTP.CaseInsensitive true
        \#(Self.tests("Routes.Match.HTTP.QueryParam", ["Exact", "Regex"]) { Self.router(#""QueryParam":[\#($0)]"#) })
        \#(Self.tests("Routes.Match.HTTP.Header", ["Exact", "Prefix", "Suffix", "Regex"]) { Self.router(#""Header":[\#($0)]"#) })
        obeyed Routes.Match.HTTP.Header.Invert true
        \#(Self.router(#""PathPrefix":"/a""#))
        obeyed Routes.Match.HTTP.CaseInsensitive true
        obeyed Routes.Destination.Service "other"
        obeyed Routes.Destination.ServiceSubset "v2"
        obeyed Routes.Destination.PrefixRewrite "/b"
        refused Routes.Destination.PrefixRewrite "b"
        \#(Self.timeouts("Routes.Destination"))
        \#(Self.retries("Routes.Destination"))
        \#(Self.headers("Routes.Destination.RequestHeaders", "Routes.Destination.ResponseHeaders"))
        entry {"Kind":"service-splitter","Name":"api","Splits":[{"Weight":40},{"Weight":60,"Service":"shop"}]}
        # A weight can't change alone, and it counts in hundredths.
        obeyed Splits [{"Weight":30},{"Weight":70,"Service":"shop"}]
        always Splits.Weight 40.001
        obeyed Splits.Service "other"
        obeyed Splits.ServiceSubset "v2"
        \#(Self.headers("Splits.RequestHeaders", "Splits.ResponseHeaders"))
        \#(Self.resolver(#""DefaultSubset":"v1""#))
        obeyed DefaultSubset "v2"
        obeyed Subsets.Filter "Service.Meta.v == 3"
        obeyed Subsets.OnlyPassing true
        obeyed ConnectTimeout "7s"
        obeyed RequestTimeout "60s"
        obeyed PrioritizeByLocality.Mode "failover"
        refused PrioritizeByLocality.Mode "near"
        obeyed LoadBalancer.Policy "random"
        entry {"Kind":"service-resolver","Name":"api","Redirect":{"Service":"other"}}
        obeyed Redirect.Service "shop"
        obeyed Redirect.ServiceSubset "v2"
        obeyed Redirect.Datacenter "dc2"
        warned Redirect.Datacenter "dc9"
        obeyed Redirect.Peer "east"
        warned Redirect.Peer "far"
        warned ConnectTimeout "7s"
        \#(Self.resolver(#""Failover":{"*":{"Service":"other"}}"#))
        obeyed Failover.Service "shop"
        obeyed Failover.ServiceSubset "v2"
        obeyed Failover.Datacenters ["dc2"]
        warned Failover.Datacenters ["dc9"]
        always Failover.Policy.Mode "sequential"
        refused Failover.Policy.Mode "order-by-locality"
        refused Failover.Policy.Regions ["a"]
        \#(Self.resolver(#""Failover":{"*":{"Targets":[{"Service":"other"}]}}"#))
        obeyed Failover.Targets.Service "shop"
        obeyed Failover.Targets.ServiceSubset "v2"
        obeyed Failover.Targets.Datacenter "dc2"
        warned Failover.Targets.Datacenter "dc9"
        obeyed Failover.Targets.Peer "east"
        warned Failover.Targets.Peer "far"
        \#(Self.resolver(#""LoadBalancer":{"Policy":"least_request"}"#))
        obeyed LoadBalancer.LeastRequestConfig.ChoiceCount 7
        \#(Self.resolver(#""LoadBalancer":{"Policy":"ring_hash"}"#))
        obeyed LoadBalancer.RingHashConfig.MinimumRingSize 7
        obeyed LoadBalancer.RingHashConfig.MaximumRingSize 7
        obeyed LoadBalancer.HashPolicies.SourceIP true
        \#(Self.resolver(#""LoadBalancer":{"Policy":"maglev","HashPolicies":[{"Field":"cookie","FieldValue":"a"}]}"#))
        obeyed LoadBalancer.HashPolicies.Field "header"
        obeyed LoadBalancer.HashPolicies.FieldValue "b"
        obeyed LoadBalancer.HashPolicies.Terminal true
        obeyed LoadBalancer.HashPolicies.CookieConfig.Session true
        obeyed LoadBalancer.HashPolicies.CookieConfig.TTL "7s"
        obeyed LoadBalancer.HashPolicies.CookieConfig.Path "/a"
        """#

    // MARK: - Gateways

    static let gateways = #"""
        entry {"Kind":"ingress-gateway","Name":"gate","Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"api"}]}]}
        obeyed TLS.Enabled true
        warned TLS.SDS {"ClusterName":"a"}
        refused TLS.SDS {"CertResource":"a"}
        obeyed TLS.SDS {"ClusterName":"a","CertResource":"a"}
        obeyed Listeners.TLS.SDS {"ClusterName":"a","CertResource":"a"}
        warned TLS.TLSMinVersion "TLSv1_3"
        \#(Self.limits("Defaults"))
        \#(Self.health("Defaults"))
        refused Defaults.MaxConnections -7
        always Defaults.MaxConnections 0
        obeyed Listeners.Port 7
        obeyed Listeners.Protocol "tcp"
        obeyed Listeners.TLS.Enabled true
        refused Listeners.TLS.SDS {"ClusterName":"a"}
        obeyed Listeners.Services.Name "shop"
        obeyed Listeners.Services.Hosts ["a.example"]
        refused Listeners.Services.TLS {"SDS":{"ClusterName":"a"}}
        \#(Self.headers("Listeners.Services.RequestHeaders", "Listeners.Services.ResponseHeaders"))
        \#(Self.limits("Listeners.Services"))
        \#(Self.health("Listeners.Services"))
        entry {"Kind":"ingress-gateway","Name":"gate","TLS":{"SDS":{"ClusterName":"a","CertResource":"a"}},"Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"api","Hosts":["a.example"]}]}]}
        obeyed Listeners.TLS.SDS.ClusterName "b"
        obeyed Listeners.TLS.SDS.CertResource "b"
        obeyed Listeners.Services.TLS.SDS.CertResource "b"
        entry {"Kind":"ingress-gateway","Name":"gate","TLS":{"Enabled":true},"Listeners":[{"Port":80,"Services":[{"Name":"db"}]}]}
        \#(Self.tls("TLS"))
        \#(Self.tls("Listeners.TLS"))
        entry {"Kind":"terminating-gateway","Name":"exit","Services":[{"Name":"out"}]}
        obeyed Services.Name "db"
        obeyed Services.CAFile "/a"
        warned Services.SNI "a.example"
        obeyed Services.DisableAutoHostRewrite true
        entry {"Kind":"terminating-gateway","Name":"exit","Services":[{"Name":"out","CAFile":"/a","CertFile":"/a","KeyFile":"/a"}]}
        obeyed Services.CertFile "/b"
        obeyed Services.KeyFile "/b"
        obeyed Services.SNI "a.example"
        entry {"Kind":"api-gateway","Name":"front","Listeners":[{"Name":"h","Port":80,"Protocol":"http","Default":{\#(Self.claim)}}]}
        obeyed Listeners.Name "other"
        obeyed Listeners.Hostname "a.example"
        obeyed Listeners.Port 7
        \#(Self.token("Listeners.Default."))
        \#(Self.limits("Defaults"))
        \#(Self.health("Defaults"))
        describes Status {"Conditions":[]}
        entry {"Kind":"api-gateway","Name":"front","Listeners":[{"Name":"h","Port":80,"Protocol":"http","Override":{\#(Self.claim)}}]}
        \#(Self.token("Listeners.Override."))
        entry {"Kind":"api-gateway","Name":"front","Listeners":[{"Name":"h","Port":80,"Protocol":"tcp","TLS":{"Certificates":[{"Kind":"file-system-certificate","Name":"f"}]}}]}
        obeyed Listeners.Protocol "http"
        warned Listeners.Hostname "a.example"
        obeyed Listeners.TLS.Certificates.Kind "inline-certificate"
        obeyed Listeners.TLS.Certificates.Name "g"
        refused Listeners.TLS.Certificates.SectionName "a"
        refused Listeners.TLS.SDS {"ClusterName":"a"}
        obeyed Listeners.TLS.SDS {"ClusterName":"a","CertResource":"a"}
        \#(Self.tls("Listeners.TLS", ""))
        entry {"Kind":"file-system-certificate","Name":"f","Certificate":"/a","PrivateKey":"/a"}
        obeyed Certificate "/b"
        obeyed PrivateKey "/b"
        entry {"Kind":"inline-certificate","Name":"f","Certificate":"a","PrivateKey":"a"}
        # The agent gets these from the servers: the process test of API gateways.
        elsewhere Certificate "b"
        elsewhere PrivateKey "b"
        """#

    static let parents = #"""
        always Parents.Kind "api-gateway"
        obeyed Parents.Name "other"
        obeyed Parents.SectionName "other"
        describes Status {"Conditions":[]}
        """#

    static func rule(_ fields: String) -> String {
        #"entry {"Kind":"http-route","Name":"r","Parents":[{"Name":"front"}],"Rules":[{\#(fields)}]}"#
    }

    static func match(_ path: String) -> String {
        #"""
        obeyed Rules.Matches.\#(path).Match "regex"
        refused Rules.Matches.\#(path).Match ""
        obeyed Rules.Matches.\#(path).Value "/b"
        """#
    }

    static let test = #"{"Match":"exact","Name":"x-a","Value":"a"}"#

    static let routes = #"""
        entry {"Kind":"tcp-route","Name":"t","Parents":[{"Name":"front"}],"Services":[{"Name":"db"}]}
        \#(Self.parents)
        obeyed Services.Name "mail"
        \#(Self.rule(#""Services":[{"Name":"api"}],"Filters":{\#(Self.claim)}"#))
        \#(Self.parents)
        obeyed Hostnames ["a.example"]
        obeyed Rules.Services.Name "shop"
        obeyed Rules.Filters.URLRewrite.Path "/b"
        obeyed Rules.Services.Filters.URLRewrite.Path "/b"
        \#(Self.retries("Rules.Filters.RetryFilter"))
        \#(Self.timeouts("Rules.Filters.TimeoutFilter"))
        \#(Self.token("Rules.Filters."))
        \#(Self.headers("Rules.Filters.Headers", "Rules.ResponseFilters.Headers"))
        \#(Self.headers("Rules.Services.Filters.Headers", "Rules.Services.ResponseFilters.Headers"))
        refused Rules.Services.Filters.RetryFilter {"NumRetries":7}
        refused Rules.Services.Filters.TimeoutFilter {"RequestTimeout":"7s"}
        refused Rules.Services.Filters.JWT {"Providers":[{"Name":"p"}]}
        \#(Self.rule(#""Services":[{"Name":"api","Weight":1},{"Name":"shop","Weight":1}]"#))
        obeyed Rules.Services.Weight 7
        obeyed Rules.Services.Weight 0
        obeyed Rules.Services.Filters.URLRewrite.Path "/b"
        \#(Self.limits("Rules.Services.Limits"))
        \#(Self.health("Rules.Services.Limits"))
        \#(Self.rule(#""Services":[{"Name":"api"}],"Matches":[{"Path":{"Match":"exact","Value":"/a"},"Headers":[\#(Self.test)],"Query":[\#(Self.test)]}]"#))
        \#(Self.match("Path"))
        \#(Self.match("Headers"))
        \#(Self.match("Query"))
        obeyed Rules.Matches.Headers.Name "x-b"
        obeyed Rules.Matches.Query.Name "x-b"
        obeyed Rules.Matches.Method "PUT"
        """#
}
