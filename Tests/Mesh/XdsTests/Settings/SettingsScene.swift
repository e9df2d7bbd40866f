import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Units
import Xds

/// A small mesh with a proxy of each kind, in which every setting can show its effect.
struct SettingsScene {
    /// `{"keys":[]}` and the same with a space, in Base64.
    static let keySets = (first: "eyJrZXlzIjpbXX0=", second: "eyJrZXlzIjogW119")
    static let subsets = #""Subsets":{"v1":{"Filter":"Service.Meta.v == 1"},"v2":{"Filter":"Service.Meta.v == 2"}}"#

    /// A later entry replaces an earlier one with the same kind and name.
    var entries = [
        #"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#,
        #"{"Kind":"service-resolver","Name":"api",\#(SettingsScene.subsets)}"#,
        #"{"Kind":"service-resolver","Name":"other",\#(SettingsScene.subsets)}"#,
        #"{"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"JWKS":"\#(SettingsScene.keySets.first)"}}}"#,
        #"{"Kind":"jwt-provider","Name":"q","JSONWebKeySet":{"Local":{"JWKS":"\#(SettingsScene.keySets.first)"}}}"#,
        #"{"Kind":"service-intentions","Name":"web","JWT":{"Providers":[{"Name":"p"}]},"Sources":[{"Name":"a","Action":"allow"}]}"#,
        #"{"Kind":"file-system-certificate","Name":"f","Certificate":"/f.pem","PrivateKey":"/f.key"}"#,
        #"{"Kind":"file-system-certificate","Name":"g","Certificate":"/g.pem","PrivateKey":"/g.key"}"#,
        #"{"Kind":"inline-certificate","Name":"f","Certificate":"a","PrivateKey":"b"}"#,
        #"""
        {"Kind":"api-gateway","Name":"front","Listeners":[
          {"Name":"h","Port":80,"Protocol":"http","TLS":{"Certificates":[{"Kind":"file-system-certificate","Name":"f"}]}},
          {"Name":"t","Port":81,"Protocol":"tcp"}]}
        """#,
        #"{"Kind":"http-route","Name":"r","Parents":[{"Name":"front","SectionName":"h"}],"Rules":[{"Services":[{"Name":"shop"}]}]}"#,
        #"{"Kind":"tcp-route","Name":"t","Parents":[{"Name":"front"}],"Services":[{"Name":"db"}]}"#,
        #"{"Kind":"ingress-gateway","Name":"gate","Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"shop"}]}]}"#,
        #"{"Kind":"service-defaults","Name":"out","Protocol":"http","Destination":{"Addresses":["out.example"],"Port":443}}"#,
        #"{"Kind":"terminating-gateway","Name":"exit","Services":[{"Name":"out"}]}"#,
    ]

    /// The `Proxy` blocks, by the name of the service or gateway.
    var blocks = [
        "web":
            #"{"DestinationServiceName":"web","LocalServicePort":8080,"Upstreams":[{"DestinationName":"api","LocalBindPort":1}]}"#,
        "api": #"{"DestinationServiceName":"api","LocalServicePort":8080}"#,
        "cron": #"{"DestinationServiceName":"cron","Mode":"transparent"}"#,
        "front": "{}", "gate": "{}", "exit": "{}",
    ]

    private static let gateways = ["front": "api-gateway", "gate": "ingress-gateway", "exit": "terminating-gateway"]

    init(_ entries: String...) { self.entries += entries }

    /// By the name of the service or gateway.
    func snapshots() throws -> [String: ProxySnapshot] {
        let registry = try Registry(entries: self.entries)
        var facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        facts.linked = ["dc2"]
        facts.peers = ["east": bundle(of: "east"), "west": bundle(of: "west")]
        facts.exported = registry.exportedServices
        facts.callable = ["api"]
        facts.places["api", default: .init()].instances = [.init(address: "10.0.0.9", port: 21_000)]
        var snapshots: [String: ProxySnapshot] = [:]
        for (name, block) in self.blocks {
            var row = LogService()
            (row.id, row.name, row.kind) = (name, name, Self.gateways[name] ?? "connect-proxy")
            (row.address, row.port) = ("10.0.0.1", 21_000)
            row.taggedAddresses["wan", default: .init()].address = "10.0.0.2"
            row.connectJson = .init(ConnectBlock(connect: [], locality: Array(#"{"Region":"eu"}"#.utf8)).bytes)
            row.proxyJson = .init(Array(block.utf8))
            snapshots[name] = ProxySnapshot(try ProxyRegistration(row), registry, facts)
        }
        return snapshots
    }

    /// All that the Envoys get: their resources, and what selects the endpoints, keys and certificates that are sent separately.
    func configuration() throws -> [String] {
        try self.snapshots().flatMap { name, snapshot -> [String] in
            let set = try snapshot.resources()
            var parts = ResourceType.allCases.flatMap { set[$0].values.map(\.version) }
            parts += snapshot.clusters.map { "\($0.targets)" }
            parts += snapshot.issuers.map { "\($0.provider.keys)" }
            parts += snapshot.gatewayCertificates.map { "\($0)" }
            return parts.map { "\(name) \($0)" }
        }.sorted()
    }

    func problems() throws -> [String] { try self.snapshots().values.flatMap(\.problems).map(\.reason).sorted() }
}
