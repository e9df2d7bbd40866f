import EnvoyProtocol
import Foundation
import JSON
import MeshAddresses
import MeshPolicy
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Xds

@Suite("Connections that the machine redirects to a proxy")
struct RedirectionTests {
    private static let listener = "outbound_listener:127.0.0.1:15001"

    private func snapshot(
        _ entries: String..., places: [String: [MeshInstance.Place]] = [:],
        shared: Set<MeshInstance.Place> = [], change: (inout ProxyRegistration) -> Void = { _ in }
    ) throws -> ProxySnapshot {
        var registration = ProxyRegistration()
        registration.service = "web"
        registration.port = 21_000
        registration.isRedirected = true
        change(&registration)
        var facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        facts.callable = ["api", "db"]
        facts.sharedPlaces = shared
        for (service, known) in places { facts.places[service, default: .init()].instances = Set(known) }
        let http = #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#
        return ProxySnapshot(registration, try Registry(entries: [http] + entries), facts)
    }

    /// The filter chain for a connection to an address.
    /// - Parameter serverName: for a connection with TLS.
    private func chain(
        _ listener: EnvoyListener, _ address: String, _ port: Int, serverName: String? = nil, isHTTP: Bool = false
    ) throws -> String {
        let inputs = [
            "DestinationIPInput": address, "DestinationPortInput": "\(port)", "ServerNameInput": serverName ?? "",
            "TransportProtocolInput": serverName == nil ? "raw_buffer" : "tls",
            "ApplicationProtocolInput": isHTTP ? "'http/1.1'" : "",
        ]
        func name(_ matcher: EnvoyMatcher) throws -> String {
            let input = try #require(matcher.matcherTree.input.typedConfig.typeURL.split(separator: ".").last)
            let value = try #require(inputs[String(input)])
            let match = matcher.matcherTree.exactMatchMap.map[value] ?? matcher.onNoMatch
            if case .matcher(let inner) = match.onMatch { return try name(inner) }
            return try Google_Protobuf_StringValue(serializedBytes: match.action.typedConfig.value).value
        }
        return try name(listener.filterChainMatcher)
    }

    /// The sidecar of `web` runs, and may call `api` and `later`. Only `api` and `denied` have sidecars.
    private func stage(with table: AddressTable) throws -> Stage {
        let stage = try Stage()
        try self.perform(
            self.extra(table),
            #"entry {"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Action":"allow"}]}"#,
            #"entry {"Kind":"service-intentions","Name":"later","Sources":[{"Name":"web","Action":"allow"}]}"#,
            "instance sidecar api n1 10.0.0.1", "instance sidecar denied n1 10.0.0.1",
            "register web-1 transparent web", "sync", "open 1 web-1", on: stage)
        return stage
    }

    private func extra(_ table: AddressTable) throws -> String {
        "extra " + String(decoding: try JSONEncoder().encode(table), as: UTF8.self)
    }

    private func perform(_ events: String..., on stage: Stage) throws {
        for event in events + ["sync"] { _ = try stage.perform(event.split(separator: " ").map(String.init)) }
    }

    /// The name of the filter chain, without the datacenter and the trust domain.
    private func chain(_ stage: Stage, _ address: String, _ port: Int = 80) throws -> String {
        let listener = try #require(stage.held[1]).read(.listener, Self.listener, as: EnvoyListener.self)
        return String(try self.chain(listener, address, port).prefix { $0 != " " && $0 != "." })
    }

    @Test func anAddressWithoutBackendsLeadsToItsServiceOnlyWhileThatIsInTheMeshAndCallable() throws {
        var table = AddressTable()
        table.frontends = ["api", "later", "denied", "alias"].enumerated().map {
            .init(address: "10.96.0.\($0)", port: 80, name: nil, meshPorts: [.init(service: $1)])
        }
        let stage = try self.stage(with: table)
        let plain = "original-destination"
        try self.perform(#"entry {"Kind":"service-resolver","Name":"alias","Redirect":{"Service":"api"}}"#, on: stage)
        #expect(try (0...3).map { try self.chain(stage, "10.96.0.\($0)") } == ["api", plain, plain, "alias"])
        #expect(try self.chain(stage, "10.96.0.0", 81) == plain)
        try self.perform("extra", "instance sidecar later n1 10.0.0.1", on: stage)
        #expect(try self.chain(stage, "10.96.0.1") == plain, "nothing changes while the addresses are awaited")
        try self.perform(self.extra(table), on: stage)
        #expect(try self.chain(stage, "10.96.0.1") == "later")
    }

    @Test(arguments: [AddressTable.Frontend.Sidecars.absent, .mixed, .everywhere])
    func noCallerReachesASidecarInPlainText(sidecars: AddressTable.Frontend.Sidecars) throws {
        var table = AddressTable()
        for (number, service) in ["api", "denied"].enumerated() {
            table.frontends.append(
                .init(address: "10.96.0.\(number)", port: 80, name: service, meshPorts: [.init(service: service)]))
            table.frontends[number].sidecars = sidecars
            table.workloads.append(
                .init(
                    service: service, address: "10.1.0.\(number)", sidecarPort: 20_000, ports: [80: "", 81: "81"],
                    isRedirected: sidecars == .absent))
        }
        let stage = try self.stage(with: table)
        let denied = [.absent: "original-destination", .mixed: "backends-denied~denied", .everywhere: "closed"][
            sidecars]
        #expect(try self.chain(stage, "10.96.0.0") == "backends-api~api")
        #expect(try self.chain(stage, "10.96.0.1") == denied)
        #expect(try [80, 81].map { try self.chain(stage, "10.1.0.0", $0) } == ["dialed~api", "dialed-81~api"])
        #expect(try self.chain(stage, "10.1.0.1") == (sidecars == .absent ? "original-destination" : "closed"))
        try self.perform(
            #"entry {"Kind":"service-defaults","Name":"denied","MutualTLSMode":"permissive"}"#, on: stage)
        #expect(try self.chain(stage, "10.1.0.1") == "closed")
    }

    @Test func anAliasFollowsItsFrontendAndTakesNoOtherAddress() throws {
        var table = AddressTable()
        for (number, service) in ["denied", "api"].enumerated() {
            var frontend = AddressTable.Frontend(
                address: "10.96.0.\(number)", port: 80, name: service, meshPorts: [.init(service: service)])
            frontend.sidecars = .everywhere
            frontend.aliases = [.init(address: "192.0.2.\(number)", port: 80)]
            table.frontends.append(frontend)
        }
        table.workloads = [
            .init(service: "api", address: "10.1.0.1", sidecarPort: 20_000, ports: [80: ""], isRedirected: true)
        ]
        let taken = ["10.96.0.1", "10.1.0.1", VirtualAddress(for: "api", attempt: 0).text]
        table.frontends[0].aliases += taken.map { .init(address: $0, port: 80) }
        let stage = try self.stage(with: table)
        #expect(try ["192.0.2.0", "192.0.2.1"].map { try self.chain(stage, $0) } == ["closed", "backends-api~api"])
        #expect(try taken.map { try self.chain(stage, $0) } == ["backends-api~api", "dialed~api", "api"])
    }

    @Test(arguments: [false, true]) func noTenantTakesTheCallsOfAHostName(isChosen: Bool) throws {
        var table = AddressTable()
        table.frontends = [.init(address: "10.96.0.1", port: 80, name: "a", meshPorts: [.init(service: "api")])]
        table.frontends[0].aliases = [.init(address: "192.0.2.1", port: 80, isChosen: isChosen)]
        let stage = try self.stage(with: table)
        try self.perform(
            #"entry {"Kind":"service-defaults","Name":"later","Destination":{"Addresses":["pay.example"],"Port":80}}"#,
            on: stage)
        let listener = try #require(stage.held[1]).read(.listener, Self.listener, as: EnvoyListener.self)
        #expect(listener.filterChainMatcher.textFormatString().contains("192.0.2.1") != isChosen)
    }

    @Test func aPortThatTheSidecarLacksDoesNotLeadToItsDefaultPort() throws {
        let held = try #require(try self.stage(with: AddressTable()).held[1])
        let name = try #require(held[.listener].keys.first { $0.hasPrefix("public_listener") })
        let listener = try held.read(.listener, name, as: EnvoyListener.self)
        #expect(listener.filterChainMatcher.textFormatString().contains(#"suffix: ".port.web."#))
        #expect(listener.listenerFilters.contains { $0.name.hasSuffix("tls_inspector") })
    }

    @Test func thePlatformChoosesTheEndpointsAndEntriesStillApply() throws {
        var table = AddressTable()
        table.frontends = [.init(address: "10.96.0.1", port: 80, name: "a", meshPorts: [.init(service: "api")])]
        table.backends["a"] = [.init(address: "10.1.0.1", port: 20_000, meshPort: .init(service: "api"))]
        let stage = try self.stage(with: table)
        func endpoints() throws -> [[String]] {
            try #require(stage.held[1]).read(.endpoint, "backends-a~" + apiCluster, as: EnvoyClusterLoadAssignment.self)
                .endpoints.map { $0.lbEndpoints.map(\.endpoint.address.socketAddress.address) }
        }
        #expect(try endpoints() == [["10.1.0.1"]])
        table.backends["a"]?.append(.init(address: "10.1.0.2", port: 8080, meshPort: nil))
        try self.perform(self.extra(table), on: stage)
        #expect(try endpoints() == [["10.1.0.1", "10.1.0.2"]])
        try self.perform(
            #"entry {"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true}}"#,
            "instance sidecar later n2 10.0.0.2",
            #"entry {"Kind":"service-resolver","Name":"api","Failover":{"*":{"Service":"later"}}}"#, on: stage)
        #expect(try endpoints() == [["10.1.0.1"], ["10.0.0.2"]])
    }

    @Test func noInstanceTakesTheVirtualAddressOfAnotherService() throws {
        let place = MeshInstance.Place(address: VirtualAddress(for: "db", attempt: 0).text, port: 5432)
        let set = try self.snapshot(places: ["api": [place]]).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        #expect(try self.chain(listener, place.address, place.port) == "db")
    }

    @Test func theOriginalAddressDecides() throws {
        let place = MeshInstance.Place(address: "10.0.0.5", port: 9090)
        let set = try self.snapshot(places: ["api": [place]]).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        let virtual = VirtualAddress(for: "api", attempt: 0).text
        #expect(try self.chain(listener, virtual, 80) == "api")
        #expect(try self.chain(listener, VirtualAddress(for: "db", attempt: 0).text, 5432) == "db")
        #expect(try self.chain(listener, "10.0.0.5", 9090) == "api")
        #expect(try self.chain(listener, "10.0.0.5", 22) == "original-destination")
        #expect(try self.chain(listener, "192.0.2.1", 443) == "original-destination")
        // Envoy would connect to itself for ever.
        #expect(try self.chain(listener, "127.0.0.1", 15_001) == "closed")
        let names = listener.filterChains.map(\.name)
        #expect(names == ["api", "db", "closed", "original-destination"])
        #expect(set[.route].keys.contains("api") && !set[.route].keys.contains("db"))
        let outside = try set.read(.cluster, "original-destination", as: EnvoyCluster.self)
        #expect(outside.type == .originalDst && outside.lbPolicy == .clusterProvided)
    }

    /// Envoy keeps the connections of filter chains that stay equal.
    @Test func anotherInstanceChangesNoFilterChain() throws {
        let chains = try [[5], [5, 6]].map { numbers in
            let places = numbers.map { MeshInstance.Place(address: "10.0.0.\($0)", port: 9090) }
            return try self.snapshot(places: ["api": places]).resources()
                .read(.listener, Self.listener, as: EnvoyListener.self)
        }
        #expect(chains[0] != chains[1])
        #expect(chains[0].filterChains == chains[1].filterChains)
    }

    @Test func theMeshCanBeClosed() throws {
        let set = try self.snapshot(#"{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true}}"#).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        #expect(try self.chain(listener, "192.0.2.1", 443) == "closed")
        #expect(set[.cluster]["original-destination"] == nil)
    }

    @Test func instancesCanBeDialedDirectly() throws {
        let place = MeshInstance.Place(address: "10.0.0.5", port: 9090)
        let entry = #"{"Kind":"service-defaults","Name":"db","TransparentProxy":{"DialedDirectly":true}}"#
        let set = try self.snapshot(entry, places: ["db": [place]]).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        let name = "passthrough~" + apiCluster.replacing("api", with: "db")
        #expect(try self.chain(listener, "10.0.0.5", 9090) == name)
        #expect(try self.chain(listener, VirtualAddress(for: "db", attempt: 0).text, 1) == "db")
        let cluster = try set.read(.cluster, name, as: EnvoyCluster.self)
        #expect(cluster.type == .originalDst && cluster.hasTransportSocket)
    }

    private func destination(_ service: String, _ addresses: String, protocol: String = "tcp") -> String {
        #"{"Kind":"service-defaults","Name":"\#(service)","Protocol":"\#(`protocol`)","#
            + #""Destination":{"Addresses":[\#(addresses)],"Port":443}}"#
    }

    @Test func addressesOfServicesOutsideOfTheCatalog() throws {
        let set = try self.snapshot(self.destination("db", #""192.0.2.7""#)).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        #expect(try self.chain(listener, "192.0.2.7", 443) == "db")
        #expect(listener.listenerFilters.count == 1)
    }

    @Test func aHostNameIsReadFromTheConnection() throws {
        let set = try self.snapshot(
            self.destination("db", #""DB.example""#), self.destination("api", #""api.example""#, protocol: "http")
        ).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        #expect(try self.chain(listener, "192.0.2.1", 443, serverName: "db.example") == "db")
        #expect(try self.chain(listener, "192.0.2.1", 443, isHTTP: true) == "hosts_443_http1")
        #expect(
            try self.chain(listener, "192.0.2.1", 443, serverName: "b.example", isHTTP: true) == "original-destination")
        #expect(try self.chain(listener, "192.0.2.1", 443) == "original-destination")
        #expect(try self.chain(listener, "192.0.2.1", 444, serverName: "db.example") == "original-destination")
        #expect(
            try self.chain(listener, VirtualAddress(for: "api", attempt: 0).text, 443, serverName: "db.example")
                == "api")
        let hosts = try set.read(.route, "hosts_443_http1", as: EnvoyRouteConfiguration.self).virtualHosts
        #expect(hosts.map(\.domains) == [["api.example"], ["db.example"], ["*"]])
        #expect(
            hosts.map { $0.routes.last?.route.cluster }
                == [apiCluster, apiCluster.replacing("api", with: "db"), "original-destination-http1"])
    }

    @Test func eachOfSeveralAddressesHasAServerNameOfItsOwn() throws {
        let set = try self.snapshot(self.destination("db", #""192.0.2.7","db.example""#)).resources()
        let listener = try set.read(.listener, Self.listener, as: EnvoyListener.self)
        let clusters = [
            try self.chain(listener, "192.0.2.7", 443),
            try self.chain(listener, "192.0.2.1", 443, serverName: "db.example"),
        ]
        let names = try clusters.map { name in
            let cluster = try set.read(.cluster, name, as: EnvoyCluster.self)
            return try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value).sni
        }
        #expect(Set(names).count == 2 && names.allSatisfy { $0.contains(".address.db.default.dc1.") })
    }

    @Test func anAddressOfSeveralServicesLeadsToNone() throws {
        let place = MeshInstance.Place(address: "10.0.0.5", port: 8080)
        let both = try self.snapshot(places: ["api": [place], "db": [place]])
        let withStranger = try self.snapshot(places: ["api": [place]], shared: [place])
        for snapshot in [both, withStranger] {
            let listener = try snapshot.resources().read(.listener, Self.listener, as: EnvoyListener.self)
            #expect(try self.chain(listener, "10.0.0.5", 8080) == "closed")
            #expect(try self.chain(listener, VirtualAddress(for: "api", attempt: 0).text, 8080) == "api")
        }
        #expect(both.problems.map(\.service) == ["api", "db"])
        #expect(withStranger.problems.map(\.service) == ["api"])
    }

    @Test func theRegistrationDecidesBeforeTheEntries() throws {
        let entry = #"{"Kind":"proxy-defaults","Mode":"transparent","TransparentProxy":{"OutboundListenerPort":15555}}"#
        let fromEntry = try self.snapshot(entry) { $0.isRedirected = nil }
        #expect(fromEntry.redirected?.port == 15_555)
        #expect(try self.snapshot(entry) { $0.outboundPort = 16_000 }.redirected?.port == 16_000)
        #expect(try self.snapshot(entry) { $0.isRedirected = false }.redirected == nil)
        #expect(try self.snapshot { $0.isRedirected = nil }.redirected == nil)
    }

    /// Both ways to a service have the same route configuration.
    @Test func aNamedUpstreamKeepsItsSettings() throws {
        let snapshot = try self.snapshot { registration in
            var upstream = ProxyRegistration.Upstream()
            upstream.service = "db"
            upstream.bind = .port(address: "127.0.0.1", port: 9191)
            upstream.config = ["protocol": .string("http")]
            registration.upstreams = [upstream]
        }
        #expect(snapshot.upstreams.map(\.service) == ["db", "api", "db"])
        #expect(snapshot.upstreams.map(\.protocol) == [.http, .http, .http])
        let set = try snapshot.resources()
        #expect(set[.listener]["db:127.0.0.1:9191"] != nil && set[.listener][Self.listener] != nil)
    }

    @Test func aRouteOrResolverKeepsTheAddressThatTheCallerHasNamed() throws {
        let snapshot = try self.snapshot(
            #"{"Kind":"service-defaults","Name":"db","Protocol":"http","#
                + #""Destination":{"Addresses":["a.example","b.example"],"Port":80}}"#,
            #"{"Kind":"service-resolver","Name":"db","ConnectTimeout":"9s"}"#,
            #"{"Kind":"service-router","Name":"db","Routes":"#
                + #"[{"Match":{"HTTP":{"PathPrefix":"/api"}},"Destination":{"Service":"api"}}]}"#)
        let hosts = try snapshot.resources().read(.route, "hosts_80_http1", as: EnvoyRouteConfiguration.self)
            .virtualHosts.dropLast()
        #expect(hosts.map { $0.routes.first?.route.cluster } == [apiCluster, apiCluster])
        let own = hosts.compactMap { host in snapshot.clusters.first { $0.name == host.routes.last?.route.cluster } }
        #expect(Set(own.map(\.serverName)).count == 2)
        #expect(own.allSatisfy { $0.serverName.contains(".address.db.") })
    }
}
