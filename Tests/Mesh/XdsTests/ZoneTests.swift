import MeshPolicy
import Registry
import Testing
import Xds

struct ZoneTests {
    private func problems(_ registration: ProxyRegistration, _ entries: String...) throws -> String {
        var registration: ProxyRegistration = registration
        (registration.service, registration.nearness) = ("web", Nearness(region: "eu", zone: "a"))
        var facts = MeshFacts(trustDomain: trustDomain, datacenter: "dc1", fallback: .deny)
        facts.hosts["outside~" + apiCluster] = ["a.test", "b.test"].map {
            MeshInstance(address: $0, port: 80, weight: 1)
        }
        let nearby: String = #"{"Kind":"proxy-defaults","Name":"global","PrioritizeByLocality":{"Mode":"failover"}}"#
        return try ProxySnapshot(registration, Registry(entries: [nearby] + entries), facts).problems.map(\.reason)
            .joined()
    }

    @Test func aTerminatingGatewayReportsHostNamesAlsoIfTheChainFails() throws {
        var gateway = ProxyRegistration()
        gateway.kind = .terminatingGateway
        let found: String = try self.problems(
            gateway, #"{"Kind":"terminating-gateway","Name":"web","Services":[{"Name":"api"}]}"#,
            #"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"db","ServiceSubset":"missing"}}"#)
        #expect(found.contains("PrioritizeByLocality has no effect: an instance has a host name"))
    }

    @Test(arguments: [41, 42]) func tooManyPrioritiesAreReported(_ spares: Int) throws {
        var (proxy, upstream) = (ProxyRegistration(), ProxyRegistration.Upstream())
        upstream.service = "api"
        upstream.bind = .port(address: "127.0.0.1", port: 9191)
        proxy.upstreams = [upstream]
        let targets: String = (0..<spares).map { #"{"Service":"spare-\#($0)"}"# }.joined(separator: ",")
        let found: String = try self.problems(
            proxy, #"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Targets":[\#(targets)]}}}"#)
        #expect(found.contains("priorities") == (spares == 42))
    }
}
