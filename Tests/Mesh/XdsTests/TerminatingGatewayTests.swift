import EnvoyProtocol
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Xds

struct TerminatingGatewayTests {
    private func resources(
        _ services: String, _ more: String..., fill: (inout MeshFacts) -> Void = { _ in }
    ) throws -> ResourceSet {
        var registration = ProxyRegistration()
        registration.id = "exit"
        registration.kind = .terminatingGateway
        registration.service = "exit"
        registration.port = 8443
        var facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        fill(&facts)
        let entry = #"{"Kind":"terminating-gateway","Name":"exit","Services":[\#(services)]}"#
        return try ProxySnapshot(registration, try Registry(entries: more + [entry]), facts).resources()
    }

    private func listener(_ set: ResourceSet) throws -> EnvoyListener {
        try set.read(.listener, "default:0.0.0.0:8443", as: EnvoyListener.self)
    }

    private func name(_ service: String) -> String { "\(service).default.dc1.internal.\(trustDomain)" }
    /// The gateway's own cluster.
    private func cluster(_ service: String) -> String { "outside~" + self.name(service) }

    @Test func eachServiceHasItsCertificateAndRules() throws {
        let set = try self.resources(
            #"{"Name":"db"},{"Name":"Api"}"#, #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#,
            #"{"Kind":"service-intentions","Name":"db","Sources":[{"Name":"web","Action":"allow"}]}"#)
        let chains = try self.listener(set).filterChains
        #expect(chains.map(\.filterChainMatch.serverNames) == [[self.name("db")], [self.name("api")], []])
        let leaves = try chains.dropLast().map { chain in
            try EnvoyDownstreamTlsContext(serializedBytes: chain.transportSocket.typedConfig.value)
        }
        #expect(
            leaves.map { $0.commonTlsContext.tlsCertificateSdsSecretConfigs.map(\.name) }
                == [["db-connect-leaf"], ["api-connect-leaf"]])
        #expect(leaves.allSatisfy { $0.requireClientCertificate.value })
        let access = try set.connectionRules(chains[0].filters[1])
        #expect(access.rules.policies.count == 1)
        // Nobody may call the API, and a connection without a known server name leads nowhere.
        let route = try set.read(.route, self.name("api"), as: EnvoyRouteConfiguration.self)
        let rules = try #require(route.typedPerFilterConfig["envoy.filters.http.rbac"])
        #expect(try EnvoyHTTPRBACPerRoute(serializedBytes: rules.value).rbac.rules.policies.isEmpty)
        let closed = try EnvoyNetworkRBAC(serializedBytes: chains[2].filters[0].typedConfig.value)
        #expect(closed.hasRules && closed.rules.policies.isEmpty)
    }

    @Test func subsetsHaveNamesOfTheirOwn() throws {
        let set = try self.resources(
            #"{"Name":"db"}"#,
            #"{"Kind":"service-resolver","Name":"db","Subsets":{"v2":{"Filter":"Service.Meta.version == v2"}}}"#)
        #expect(set[.cluster].keys.sorted() == [self.cluster("db"), self.cluster("v2.db")])
    }

    @Test func envoyLooksUpHostNames() throws {
        let set = try self.resources(
            #"{"Name":"bank","CAFile":"/ca.pem"}"#,
            #"{"Kind":"service-defaults","Name":"bank","Protocol":"http","Destination":{"Addresses":["bank.example.com"],"Port":443}}"#
        )
        let cluster = try set.read(.cluster, self.cluster("bank"), as: EnvoyCluster.self)
        #expect(cluster.type == .strictDns && cluster.dnsLookupFamily == .v4Preferred)
        let address = cluster.loadAssignment.endpoints[0].lbEndpoints[0].endpoint.address.socketAddress
        #expect(address.address == "bank.example.com" && address.portValue == 443)
        let context = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
        let validation = context.commonTlsContext.validationContext
        #expect(context.sni == "bank.example.com" && validation.trustedCa.filename == "/ca.pem")
        #expect(validation.matchTypedSubjectAltNames.map(\.matcher.exact) == ["bank.example.com"])
        let route = try set.read(.route, self.name("bank"), as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts[0].routes.allSatisfy { $0.route.autoHostRewrite.value })
    }

    @Test func eachOfSeveralAddressesCanBeNamed() throws {
        let set = try self.resources(
            #"{"Name":"bank"}"#,
            #"{"Kind":"service-defaults","Name":"bank","Destination":{"Addresses":["a.example","b.example"],"Port":443}}"#
        )
        let hosts = try self.listener(set).filterChains.dropLast().map { chain in
            try set.read(.cluster, "outside~" + chain.filterChainMatch.serverNames[0], as: EnvoyCluster.self)
                .loadAssignment.endpoints
                .flatMap(\.lbEndpoints).map(\.endpoint.address.socketAddress.address)
        }
        #expect(hosts == [["a.example", "b.example"], ["a.example"], ["b.example"]])
    }

    /// The gateway chooses the service by the server name.
    @Test func aCallerNamesTheFailoverTargetThatIsBehindAGateway() throws {
        var registration = ProxyRegistration()
        registration.service = "web"
        var upstream = ProxyRegistration.Upstream()
        upstream.service = "mail"
        upstream.bind = .port(address: "127.0.0.1", port: 9191)
        registration.upstreams = [upstream]
        let registry = try Registry(entries: [
            #"{"Kind":"service-resolver","Name":"mail","Failover":{"*":{"Service":"hosted"}}}"#
        ])
        var facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        facts.serverNames = [self.name("mail"): self.name("hosted")]
        #expect(ProxySnapshot(registration, registry, facts).clusters.map(\.serverName) == [self.name("hosted")])
        // The name of a target that the chain no longer has counts for nothing.
        facts.serverNames = [self.name("mail"): self.name("former")]
        #expect(ProxySnapshot(registration, registry, facts).clusters.map(\.serverName) == [self.name("mail")])
    }

    /// Envoy refuses a cluster whose files it can't read. The others must not suffer.
    @Test func aClusterWithFilesHasAFormWithout() throws {
        let set = try self.resources(#"{"Name":"db","CAFile":"/ca.pem"}"#)
        let plainer = try #require(set[.cluster][self.cluster("db")]?.plainer.first)
        let cluster = try EnvoyCluster(serializedBytes: plainer.message.resource.value)
        #expect(cluster.type == .static && !cluster.hasTransportSocket && cluster.loadAssignment.endpoints.isEmpty)
    }

    @Test func aStarMeansWhatIsNotInTheMesh() throws {
        let set = try self.resources(#"{"Name":"*"},{"Name":"db"}"#) { $0.services = ["db", "mail", "secret"] }
        #expect(set[.cluster].keys.sorted() == [self.cluster("db"), self.cluster("mail"), self.cluster("secret")])
        let some = try self.resources(#"{"Name":"*"}"#) { facts in
            facts.services = ["mail", "secret"]
            facts.permitted = ["mail"]
        }
        #expect(some[.cluster].keys.sorted() == [self.cluster("mail")])
    }

    @Test func aGatewayWithoutServicesIsOpenForHealthChecks() throws {
        #expect(try self.listener(try self.resources("")).filterChains.count == 1)
    }
}
