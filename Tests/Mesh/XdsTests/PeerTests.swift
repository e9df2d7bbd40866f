import EnvoyProtocol
import Foundation
import MeshPolicy
import SwiftProtobuf
import Testing
import Units
import Xds

/// This cluster and the peers `east` and `west` each have a service `api`. Their mesh gateways are `10.1.0.9` to `10.3.0.9`.
@Suite struct PeerTests {
    private static let localMode: String = #"entry {"Kind":"proxy-defaults","MeshGateway":{"Mode":"local"}}"#
    private let stage: Stage

    init() throws {
        self.stage = try Stage()
        try self.perform([
            "register p sidecar web api", "register g mesh-gateway edge", "instance sidecar api n1 10.1.0.1",
            "instance mesh-gateway edge n9 10.1.0.9",
        ])
        let block: String = #"{"DestinationServiceName":"api","Config":{"protocol":"http"}}"#
        for (peer, address) in [("east", "10.2.0.9"), ("west", "10.3.0.9")] {
            try self.perform([
                "in \(peer).peer instance sidecar api n1 \(address) \(block)",
                "in \(peer).peer instance mesh-gateway edge n9 \(address)",
            ])
        }
    }

    @discardableResult
    private func perform(_ events: [String]) throws -> String {
        try events.flatMap { try self.stage.perform($0.components(separatedBy: " ")) }.joined(separator: "\n")
    }

    /// All views answer after the events. Returns the status.
    @discardableResult
    private func play(_ events: String...) throws -> String {
        try self.perform(events + ["peer-view", "sync", "far-sync"])
        return try self.perform(["status"])
    }

    private func caller(_ fields: String = #""DestinationPeer":"east""#) -> String {
        #"proxy p {"DestinationServiceName":"web","Upstreams":[{"DestinationName":"api","LocalBindPort":9000,\#(fields)}]}"#
    }

    private func export(_ service: String, to peers: [String]) -> String {
        let consumers: String = peers.map { #"{"Peer":"\#($0)"}"# }.joined(separator: ",")
        return
            #"entry {"Kind":"exported-services","Name":"default","Services":[{"Name":"\#(service)","Consumers":[\#(consumers)]}]}"#
    }

    private func resources(_ stream: UInt64 = 1) -> ResourceSet { self.stage.held[stream] ?? ResourceSet() }

    private func versions(_ stream: UInt64 = 1, of types: [ResourceType] = ResourceType.allCases) -> [String] {
        types.flatMap { self.resources(stream)[$0].values.map(\.version) }.sorted()
    }

    private func inbound() throws -> EnvoyListener {
        let names: [String] = self.resources()[.listener].keys.filter { !$0.hasPrefix("api:") }
        let name: String = try #require(names.first)
        return try self.resources().read(.listener, name, as: EnvoyListener.self)
    }

    private func uri(_ service: String, of side: String) -> String {
        "spiffe://\(side == "own" ? trustDomain : side + ".consul")/ns/default/dc/dc1/svc/\(service)"
    }

    private func roots(of side: String) -> String { side == "own" ? "connect-root" : "peer-root/\(side)/for-\(side)" }

    /// Each endpoint with the one side whose `api` it accepts.
    private func ways() throws -> [String] {
        let set: ResourceSet = self.resources()
        let name: String = try #require(set[.endpoint].keys.first)
        let cluster: EnvoyCluster = try set.read(.cluster, name, as: EnvoyCluster.self)
        var ways: [String] = []
        for endpoint in try set.read(.endpoint, name, as: EnvoyClusterLoadAssignment.self).endpoints.flatMap(
            \.lbEndpoints)
        {
            let mark: Google_Protobuf_Struct? = endpoint.metadata.filterMetadata["envoy.transport_socket_match"]
            let socket: EnvoyTransportSocket =
                cluster.transportSocketMatches.first { $0.match == mark }?.transportSocket ?? cluster.transportSocket
            let tls = try EnvoyUpstreamTlsContext(serializedBytes: socket.typedConfig.value)
            let check = tls.commonTlsContext.combinedValidationContext
            let names: [EnvoyStringMatcher] = check.defaultValidationContext.matchTypedSubjectAltNames.map(\.matcher)
            for side in ["own", "east", "west"] where names.contains(where: { $0.fits(self.uri("api", of: side)) }) {
                let acceptsOthers: Bool = names.contains { $0.fits(self.uri("db", of: side)) }
                #expect(!acceptsOthers)
                #expect(check.validationContextSdsSecretConfig.name == self.roots(of: side))
                #expect(set[.secret][self.roots(of: side)] != nil)
                if side != "own" { #expect(tls.sni == bundle(of: side).outboundName(of: "api")) }
                ways.append("\(endpoint.endpoint.address.socketAddress.address) \(side)")
            }
        }
        return ways
    }

    // MARK: - Callers

    @Test(arguments: [("", "10.2.0.9"), ("none", "10.2.0.9"), ("remote", "10.2.0.9"), ("local", "10.1.0.9")])
    func anUpstreamPassesGatewaysWithTheExportersProtocol(mode: String, address: String) throws {
        let fields: String = #""DestinationPeer":"east","MeshGateway":{"Mode":"\#(mode)"}"#
        let redirect: String = #"entry {"Kind":"service-resolver","Name":"api","Redirect":{"Service":"db"}}"#
        #expect(try self.play("peer east", redirect, self.caller(fields), "open 1 p") == "p: no problem")
        #expect(try self.ways() == ["\(address) east"])
        #expect(self.resources()[.route].keys.sorted() == ["api.east.peer"])
    }

    @Test func eachEndpointOfAFailoverHasOnlyItsOwnRoots() throws {
        let failover: String = #""Failover":{"*":{"Targets":[{"Peer":"east"},{"Peer":"west"}]}}"#
        try self.play(
            "peer east", "peer west", #"entry {"Kind":"service-resolver","Name":"api",\#(failover)}"#, "open 1 p")
        #expect(try self.ways() == ["10.1.0.1 own", "10.2.0.9 east", "10.3.0.9 west"])
        try self.play("remove-node n1", "in east.peer remove-node n1")
        #expect(try self.ways() == ["10.3.0.9 west"])
        try self.play("delete-entry peering west")
        #expect(try self.ways().isEmpty)
    }

    @Test func theStatusSaysWhatIsMissing() throws {
        #expect(try self.play(self.caller(), "open 1 p").contains("the peer east is unknown"))
        #expect(try self.ways().isEmpty)
        #expect(try self.play("peer east bad").contains("the peer east is unknown"))
        #expect(try self.play("peer east") == "p: no problem")
        #expect(try self.play("in east.peer remove-node n1").contains("api is not exported by the peer east"))
        #expect(try self.ways().isEmpty)
        #expect(try self.play(self.caller(#""Datacenter":"east.peer""#)).contains("name a peer in DestinationPeer"))
    }

    @Test func aRestartWithoutServersChangesNothing() throws {
        try self.play("peer east", self.export("web", to: ["east"]), self.caller(), "open 1 p")
        try self.perform(["save", "restart", "open 2 p", "no-view policy directory", "roots"])
        let types: [ResourceType] = [.cluster, .endpoint, .listener, .route, .filter]
        #expect(self.versions(2, of: types) == self.versions(1, of: types))
        #expect(self.resources(2)[.secret][self.roots(of: "east")] != nil)
    }

    @Test(arguments: ["cluster", "listener"]) func anOverrideForOurServiceLeavesAPeersAlone(type: String) throws {
        let filter: String = #"{"ResourceType":"\#(type)","TrafficDirection":"outbound","Services":[{"Name":"api"}]}"#
        let patch: String =
            #"{"Op":"add","Path":"/per_connection_buffer_limit_bytes","Value":77777,"ResourceFilter":\#(filter)}"#
        let list: String = #"[{"Name":"builtin/property-override","Arguments":{"Patches":[\#(patch)]}}]"#
        let entry: String = #"entry {"Kind":"service-defaults","Name":"web","EnvoyExtensions":\#(list)}"#
        try self.play("peer east", "open 1 p")
        for (peer, isPatched) in [("", true), ("east", false)] {
            try self.play(self.caller(#""DestinationPeer":"\#(peer)""#), entry)
            let before: [String] = self.versions(of: [.cluster, .listener])
            try self.play(entry.replacing("77777", with: "88888"))
            let hasChanged: Bool = self.versions(of: [.cluster, .listener]) != before
            #expect(hasChanged == isPatched)
        }
    }

    // MARK: - Callees

    @Test func peersChangeNoMoreThanTheyMust() throws {
        try self.play("open 1 p")
        let alone: [String] = self.versions()
        try self.play("peer east", self.export("api", to: ["east"]))
        #expect(self.versions() == alone)
        try self.play(self.export("web", to: ["east", "west"]))
        let (first, secrets): (EnvoyListener, [String]) = (try self.inbound(), self.versions(of: [.secret]))
        try self.play("peer east")
        #expect(try self.inbound() == first)
        #expect(self.versions(of: [.secret]) != secrets)
        for (event, kept, count) in [("peer west", 2, 3), ("delete-entry exported-services default", 1, 1)] {
            try self.play(event)
            let next: EnvoyListener = try self.inbound()
            #expect(next.listenerFilters == first.listenerFilters && next.filterChains.count == count)
            #expect(next.filterChains.prefix(kept) == first.filterChains.prefix(kept))
        }
    }

    /// Each side signs any names that it likes, and tries every filter chain.
    @Test(arguments: 0..<32) func aCallNeedsAnExportAnIntentionAndTheRootOfItsSide(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let sides: [String] = ["own", "east", "west"]
        let importers: [String] = random.pick([["east"], ["west"], ["east", "west"]])
        let exported: String = random.pick(["web", "web", "*", "api"])
        var actions: [String: String] = [:]
        var sources: [String] = [#"{"Name":"z","Action":"deny"}"#]
        for side in sides {
            for name in ["a", "*"] where random.below(3) > 0 {
                let action: String = random.pick(["allow", "allow", "deny"])
                let peer: String = side == "own" ? "" : #","Peer":"\#(side)""#
                actions[side + name] = action
                sources.append(#"{"Name":"\#(name)","Action":"\#(action)"\#(peer)}"#)
            }
        }
        let ports: String = #"proxy p {"DestinationServiceName":"web","LocalServicePorts":[{"Name":"admin","Port":7}]}"#
        let gateway: [String] = [
            "register p terminating-gateway exit", "rights stream web", "rights registration web",
            #"entry {"Kind":"terminating-gateway","Name":"exit","Services":[{"Name":"web"}]}"#,
        ]
        let callees: [[String]] = [[], [ports], gateway]
        try self.perform(callees[seed % 3])
        try self.play(
            "peer east", "peer west", self.export(exported, to: importers),
            #"entry {"Kind":"service-defaults","Name":"web","Protocol":"\#(seed.isMultiple(of: 2) ? "tcp" : "http")"}"#,
            #"entry {"Kind":"service-intentions","Name":"web","Sources":[\#(sources.joined(separator: ","))]}"#, "sync",
            "open 1 p")
        for signer in sides {
            let rules: [EnvoyRBAC] = try self.rules(trusting: signer)
            let isExported: Bool = signer == "own" || (exported != "api" && importers.contains(signer))
            for name in ["a", "b"] {
                let action: String? = actions[signer + name] ?? actions[signer + "*"]
                let honest: String = self.uri(name, of: signer)
                #expect(self.admits([honest], rules) == (isExported && action == "allow"), "\(honest)")
                for other in sides where other != signer {
                    #expect(!self.admits([self.uri(name, of: other)], rules))
                    if signer != "own" { #expect(!self.admits([honest, self.uri(name, of: other)], rules)) }
                }
            }
        }
    }

    /// The rules of the filter chains that have the roots of one side.
    private func rules(trusting side: String) throws -> [EnvoyRBAC] {
        var found: [EnvoyRBAC] = []
        for chain in try self.inbound().filterChains where chain.hasTransportSocket {
            let tls = try EnvoyDownstreamTlsContext(serializedBytes: chain.transportSocket.typedConfig.value)
            #expect(tls.requireClientCertificate.value)
            let name: String = tls.commonTlsContext.validationContextSdsSecretConfig.name
            let trusted = try self.resources().read(.secret, name, as: EnvoySecret.self).validationContext.trustedCa
            let own = try? self.resources()[.secret][self.roots(of: side)].map {
                try EnvoySecret(serializedBytes: $0.message.resource.value)
            }
            guard trusted == own?.validationContext.trustedCa else { continue }
            if chain.filters.count > 1 {
                found.append(try self.resources().connectionRules(chain.filters[1]).rules)
                continue
            }
            let manager = try EnvoyHttpConnectionManager(serializedBytes: chain.filters[0].typedConfig.value)
            let route = try self.resources().read(.route, manager.rds.routeConfigName, as: EnvoyRouteConfiguration.self)
            let access: Google_Protobuf_Any = try #require(route.typedPerFilterConfig["envoy.filters.http.rbac"])
            found.append(try EnvoyHTTPRBACPerRoute(serializedBytes: access.value).rbac.rules)
        }
        return found
    }

    private func admits(_ uris: [String], _ rules: [EnvoyRBAC]) -> Bool {
        rules.contains { $0.allows(certificate: uris, nil) }
    }

    // MARK: - The gateway

    @Test func aGatewayLeadsToPeersOnlyInTheModeLocal() throws {
        let own: String = #"entry {"Kind":"service-defaults","Name":"edge","MeshGateway":{"Mode":"remote"}}"#
        let registered: String = #"proxy g {"MeshGateway":{"Mode":"local"}}"#
        let steps: [(String, Int)] = [("open 1 g", 0), (Self.localMode, 1), (own, 0), (registered, 1)]
        for (event, count) in steps {
            try self.play("peer east", event)
            #expect(try self.inbound().filterChains.count == count + 1)
            #expect(self.resources()[.endpoint].count == count)
        }
    }

    @Test(arguments: [
        ("127.0.0.1", ""), ("::1", ""), ("::ffff:127.0.0.1", ""), ("0.0.0.0", ""), ("::", ""), ("169.254.0.7", ""),
        ("::ffff:a9fe:7", ""), ("fe80::1", ""), ("224.0.0.1", ""), ("ff02::1", ""), ("255.255.255.255", ""),
        ("localhost", ""), ("010.2.0.8", ""), ("::FFFF:10.2.0.8", "10.2.0.8"),
        ("32.1.13.184::", ""), ("2001:DB8::", "2001:db8:0:0:0:0:0:0"),
    ])
    func aPeersAddressIsCheckedAndSpelledAgain(address: String, sent: String) throws {
        try self.play(
            "peer east", Self.localMode, "in east.peer remove-node n9",
            "in east.peer instance mesh-gateway edge n8 \(address)", "open 1 g",
            self.caller(#""DestinationPeer":"east","MeshGateway":{"Mode":"remote"}"#), "open 2 p")
        // The node advertises a loopback address, but its gateway has another.
        let isLoopback: Bool = address == "::1" || address.hasSuffix("127.0.0.1")
        let streams: [UInt64] = isLoopback ? [1] : [1, 2]
        for stream in streams {
            #expect(self.resources(stream)[.endpoint].values.map(\.addresses) == ["(\(sent))"])
        }
    }

    @Test func theAddressesOfAPeersHostNameAreChecked() throws {
        try self.play(
            "peer east", "in east.peer remove-node n9", "in east.peer instance mesh-gateway edge n8 edge.test",
            self.caller(), "open 1 p")
        try self.perform(["resolved edge.test 10.2.0.8 169.254.0.7 224.0.0.1"])
        #expect(self.resources()[.endpoint].values.map(\.addresses) == ["(10.2.0.8)"])
    }

    @Test func aPeerReachesOnlyTheDefaultSubset() throws {
        let subsets: String = #""Subsets":{"live":{"Filter":"Node.Node == n1"}}"#
        try self.play("peer east", "instance sidecar api n2 10.1.0.2", self.export("api", to: ["east"]), "open 1 g")
        for (subset, addresses) in [("", "(10.1.0.1,10.1.0.2)"), ("live", "(10.1.0.1)")] {
            try self.play(#"entry {"Kind":"service-resolver","Name":"api","DefaultSubset":"\#(subset)",\#(subsets)}"#)
            #expect(self.resources()[.endpoint].values.map(\.addresses) == [addresses])
        }
    }

    @Test func aSidecarThatIsYoungerThanAPeeringKeepsItsListenerAtItsFirstExport() throws {
        try self.play("peer east")
        try self.play("open 1 p")
        let before: EnvoyListener = try self.inbound()
        try self.play(self.export("web", to: ["east"]))
        #expect(try self.inbound().listenerFilters == before.listenerFilters)
        #expect(try self.inbound().filterChains.count == before.filterChains.count + 1)
    }

    @Test func aFormerPeerFindsNoService() throws {
        try self.play("peer east", self.export("api", to: ["east"]), "open 1 g")
        #expect(self.resources()[.endpoint].count == 1)
        try self.play("delete-entry peering east")
        #expect(try self.inbound().filterChainMatcher.matcherTree.exactMatchMap.map.isEmpty)
        #expect(self.resources()[.endpoint].isEmpty)
    }

    @Test func aRelayLeavesOutTheOwnGateways() throws {
        try self.play(
            "peer east", "peer west", "in east.peer instance mesh-gateway edge n8 10.1.0.9", Self.localMode, "open 1 g")
        #expect(self.resources()[.endpoint].values.map(\.addresses).sorted() == ["(10.2.0.9)", "(10.3.0.9)"])
    }

    /// The server names and suffixes that the gateway accepts, by port.
    private func entrances() throws -> [UInt32: [String]] {
        var found: [UInt32: [String]] = [:]
        for name in self.resources()[.listener].keys {
            let listener: EnvoyListener = try self.resources().read(.listener, name, as: EnvoyListener.self)
            let matcher: EnvoyMatcher = listener.filterChainMatcher
            var names: [String] = Array(matcher.matcherTree.exactMatchMap.map.keys)
            for one in matcher.matcherList.matchers + matcher.onNoMatch.matcher.matcherList.matchers {
                names.append(one.predicate.singlePredicate.valueMatch.suffix)
            }
            found[listener.address.socketAddress.portValue, default: []] += names.sorted()
        }
        return found
    }

    /// The gateway's usual port is 21000. `ExportTests` holds which port is announced.
    @Test(arguments: 0..<12) func theListenerForPeersHasOnlyExportedNames(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        try self.play("peer east", "peer west", "instance sidecar db n3 10.1.0.3", "open 1 g")
        for _ in 0..<16 {
            let port: String = random.pick(["", "", " 21000", " 0", " 8444", " 8444"])
            let (service, peer): (String, String) = (random.pick(["api", "db", "*"]), random.pick(["east", "west"]))
            let mode: String = random.pick(["local", "remote"])
            let isLinked: Bool = random.below(2) == 0
            let status: String = try self.play(
                "tag g peering" + port, self.export(service, to: [peer]), isLinked ? "link dc2" : "unlink dc2",
                #"proxy g {"MeshGateway":{"Mode":"\#(mode)"}}"#)
            let services: [String] = service == "*" ? ["api", "db"] : [service]
            let exports: [String] = services.map { bundle(of: peer).inboundName(of: $0, in: trustDomain) }
            let found: [UInt32: [String]] = try self.entrances()
            let usual: [String] = try #require(found[21_000])
            let (isOwn, isShared): (Bool, Bool) = (port == " 8444", port.isEmpty && !isLinked)
            let separate: [String]? = isOwn ? exports : nil
            #expect(found[8444] == separate)
            if isShared { #expect(usual == exports) } else { #expect(Set(usual).isDisjoint(with: exports)) }
            let federated: [String] = usual.filter { $0.contains(".internal.") }
            #expect(federated.count == (isLinked ? 3 : 0))
            let relays: Bool = isOwn && mode == "local"
            #expect(usual.contains("." + bundle(of: "east").outboundSuffix) == relays)
            let works: Bool = isOwn || (isShared && mode != "local")
            #expect(status.contains("-peering-address") != works)
        }
    }
}
