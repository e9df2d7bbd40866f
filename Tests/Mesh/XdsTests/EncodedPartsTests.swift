import JSON
import MeshPolicy
import Registry
import TestSupport
import Testing
import Units
import Xds

/// A proxy must get the same resources, whether they are encoded in parts or all together.
struct EncodedPartsTests {
    /// Each group has the alternatives of one entry.
    private static let entries = [
        [
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#,
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"tcp"}}"#,
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"},"AccessLogs":{"Enabled":true}}"#,
            #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"},"AccessLogs":{"Enabled":true,"Type":"file","Path":"/a"}}"#,
        ],
        [
            #"{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"a","Action":"allow"}]}"#,
            #"{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"a","Action":"deny"}]}"#,
        ],
        [
            #"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"db"}}"#,
            #"{"Kind":"service-resolver","Name":"api","ConnectTimeout":"3s"}"#,
            #"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Service":"db"}}}"#,
        ],
        [
            #"{"Kind":"service-defaults","Name":"web","UpstreamConfig":{"Defaults":{"ConnectTimeoutMs":7}}}"#,
            #"{"Kind":"service-defaults","Name":"web","MaxInboundConnections":7}"#,
        ],
    ]

    private func snapshot(_ random: inout SplitMix64) throws -> ProxySnapshot {
        var registration = ProxyRegistration()
        registration.service = "web"
        registration.port = Int.random(in: 21_000...21_001, using: &random)
        registration.localPort = 8080
        if Bool.random(using: &random) { registration.localPorts = [.init(name: "admin", port: 8081)] }
        if Bool.random(using: &random) { registration.config["envoy_listener_tracing_json"] = .string("{}") }
        for service in ["api", "db"] where Int.random(in: 0..<5, using: &random) > 0 {
            var upstream = ProxyRegistration.Upstream()
            upstream.service = service
            upstream.port = Int.random(in: 0..<4, using: &random) == 0 ? "admin" : ""
            upstream.bind = .port(address: "127.0.0.1", port: Int.random(in: 9191...9192, using: &random))
            registration.upstreams.append(upstream)
        }
        let entries = Self.entries.map { $0.randomElement(using: &random) ?? "" }
        let facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        return ProxySnapshot(registration, try Registry(entries: entries), facts)
    }

    private func versions(_ set: ResourceSet) -> [String] {
        ResourceType.allCases.flatMap { type in
            set[type].values.map { "\(type) \($0.name) \($0.version) \($0.clusters) \($0.plainer.map(\.version))" }
                .sorted()
        }
    }

    @Test func partsOfOthersChangeNothing() throws {
        var random = SplitMix64(seed: 7)
        var known: [EncodedParts] = []
        for _ in 0..<scaled(300) {
            let snapshot = try self.snapshot(&random)
            let parts = try EncodedParts(snapshot, after: known)
            #expect(self.versions(parts.all) == self.versions(try snapshot.resources().withGenerations()))
            known = [parts] + known.prefix(1)
        }
    }
}
