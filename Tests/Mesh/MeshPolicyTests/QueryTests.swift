import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

struct QueryTests {
    @Test func whoWaitsForRulesIsWokenByWhatBindsTheDestination() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "api", "web")
        var rules = shelf.registry.rules(toward: "api", fallback: .deny)
        #expect(rules.index == shelf.registry.appliedIndex.rawValue)
        try shelf.intentions(toward: "other", "web")
        #expect(!shelf.isTouched(rules.watch))
        try shelf.intentions(toward: "*", "!web")
        #expect(shelf.isTouched(rules.watch))
        rules = shelf.registry.rules(toward: "api", fallback: .deny)
        #expect(rules.index == shelf.registry.appliedIndex.rawValue)
        try shelf.delete(.serviceIntentions, "API")
        #expect(shelf.isTouched(rules.watch))
        #expect(shelf.registry.rules(toward: "api", fallback: .deny).index > rules.index)
        try shelf.write(
            #"{"Kind":"mesh","HTTP":{"Incoming":{"RequestNormalization":{"PathWithEscapedSlashesAction":"REJECT_REQUEST"}}}}"#
        )
        #expect(shelf.isTouched(rules.watch))
        #expect(shelf.registry.rules(toward: "api", fallback: .deny).value.normalization.escapedSlashes == .reject)
    }

    /// Nobody knows which callers such intentions deny, so the fallback must not allow anyone.
    @Test func intentionsThatCannotBeReadDeny() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "*", "web")
        try shelf.apply { command in
            command.documentPut.kind = "service-intentions"
            command.documentPut.name = "api"
            command.documentPut.body = .init(Array("{".utf8))
        }
        #expect(shelf.registry.rules(toward: "api", fallback: .allow).value.decide(from: "web", request: nil) == .deny)
        #expect(shelf.registry.rules(toward: "db", fallback: .allow).value.decide(from: "web", request: nil) == .allow)
    }

    @Test func intentionsAreFoundByTheirSource() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "api", "web", "cron")
        try shelf.intentions(toward: "db", "*")
        try shelf.intentions(toward: "*", "!web")
        let found = shelf.registry.intentions(from: "Web").value
        #expect(found.map(\.destination) == ["api", "db", "*"] && found.map(\.precedence) == [9, 8, 6])
        #expect(shelf.registry.intentions().value.count == 4)
    }

    @Test func aServicesOwnSettingsLieOverThoseOfAll() throws {
        var shelf = Shelf()
        #expect(shelf.registry.serviceSettings("web").value == ServiceSettings())
        // The command line and environment variables make texts of numbers.
        let config = #"{"opentelemetry_address":"collector:4317","opentelemetry_percent":"5"}"#
        try shelf.write(#"{"Kind":"proxy-defaults","Name":"global","Config":\#(config)}"#)
        #expect(shelf.registry.serviceSettings("web").value.tracing?.percent == 5)
        try shelf.write(
            #"{"Kind":"proxy-defaults","Config":{"protocol":"http","connect_timeout_ms":700,"local_request_timeout_ms":0}}"#
        )
        let all = shelf.registry.serviceSettings("web").value
        #expect(all.protocol == .http && all.upstream("api").connectTimeout == .milliseconds(700))
        #expect(all.localRequestTimeout == .zero)
        try shelf.write(
            """
            {"Kind":"service-defaults","Name":"Web","Protocol":"grpc","MaxInboundConnections":9,"LocalRequestTimeoutMs":10,
             "UpstreamConfig":{"Defaults":{"Limits":{"MaxConnections":5}},
             "Overrides":[{"Name":"api","ConnectTimeoutMs":50,"PassiveHealthCheck":{"Interval":"2s","MaxFailures":3}}]}}
            """)
        let answer = shelf.registry.serviceSettings("web")
        let own = answer.value
        #expect(answer.index == shelf.registry.appliedIndex.rawValue)
        #expect(own.protocol == .grpc && own.maxInboundConnections == 9 && own.localRequestTimeout == .milliseconds(10))
        #expect(
            own.upstream("API").connectTimeout == .milliseconds(50) && own.upstream("API").limits.maxConnections == 5)
        #expect(own.upstream("api").passiveHealthCheck?.interval == .seconds(2))
        #expect(own.upstream("db").connectTimeout == .milliseconds(700) && own.upstream("db").passiveHealthCheck == nil)
        #expect(shelf.registry.serviceSettings("other").value.protocol == .http)
    }

    @Test func aGatewaysListenersInheritWhatTheGatewaySays() throws {
        var shelf = Shelf()
        #expect(shelf.registry.ingressGateway("gw").value == nil)
        try shelf.write(#"{"Kind":"service-defaults","Name":"web","Protocol":"http"}"#)
        try shelf.write(
            """
            {"Kind":"ingress-gateway","Name":"gw","TLS":{"Enabled":true,"TLSMinVersion":"TLSv1_3"},
             "Defaults":{"MaxConnections":7},"Listeners":[
             {"Port":8080,"Protocol":"http","Services":[{"Name":"web","Hosts":["a.example"],"MaxPendingRequests":2}]},
             {"Port":9000,"Services":[{"Name":"db"}]}]}
            """)
        let gateway = try #require(shelf.registry.ingressGateway("GW").value)
        #expect(gateway.listeners.map(\.port) == [8080, 9000] && gateway.listeners.map(\.protocol) == [.http, .tcp])
        #expect(gateway.listeners.allSatisfy { $0.usesTLS && $0.tls.minimum == .v1_3 })
        let service = try #require(gateway.listeners[0].services.first)
        #expect(service.hosts == ["a.example"])
        #expect(service.limits.maxConnections == 7 && service.limits.maxPendingRequests == 2)
    }

    /// The view on a client agent must give the same answers as the server's state.
    @Test func anAgentsViewAnswersTheSame() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        try shelf.intentions(toward: "api", "web")
        try shelf.intentions(toward: "*", "!*")
        try shelf.write(#"{"Kind":"ingress-gateway","Name":"gw","Listeners":[]}"#)
        var view = PartialRegistry()
        let part = shelf.registry.part(.meshPolicy)
        try view.apply(#require(part.difference(from: nil, bytesMax: 1 << 20)))
        let (own, whole) = (view.registry, shelf.registry)
        #expect(own.rules(toward: "api", fallback: .deny) == whole.rules(toward: "api", fallback: .deny))
        #expect(own.serviceSettings("web") == whole.serviceSettings("web"))
        #expect(own.ingressGateway("gw") == whole.ingressGateway("gw") && own.ingressGateway("gw").value != nil)
    }

    @Test func entriesThatSpeakOfOneServiceMustAgree() throws {
        var shelf = Shelf()
        let permissions = try ConfigEntry(
            """
            {"Kind":"service-intentions","Name":"api","Sources":[
             {"Name":"web","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/"}}]}]}
            """)
        let text = #"service "api" has protocol "tcp", which is incompatible with L7 intentions permissions"#
        #expect(shelf.registry.conflict(writing: permissions) == text)
        try shelf.write(#"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        #expect(shelf.registry.conflict(writing: permissions) == nil)
        try shelf.write(permissions.text)
        #expect(shelf.registry.conflict(deleting: .serviceDefaults, "API") == text)
        #expect(shelf.registry.conflict(writing: try ConfigEntry(#"{"Kind":"service-defaults","Name":"api"}"#)) == text)
        #expect(shelf.registry.conflict(deleting: .serviceDefaults, "web") == nil)
        let gateway = try ConfigEntry(
            #"{"Kind":"ingress-gateway","Name":"gw","Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"web"}]}]}"#
        )
        #expect(
            shelf.registry.conflict(writing: gateway)
                == #"service "web" has protocol "tcp", which does not match defined listener protocol "http""#)
    }
}
