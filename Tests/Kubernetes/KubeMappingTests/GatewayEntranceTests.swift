import JSON
import KubeMapping
import Testing

@Suite struct GatewayEntranceTests {
    private func entrance(_ type: String, ingress: String = "", given: String = "") throws -> String? {
        let service = try JSONValue.parse(
            """
            {"spec": {"type": "\(type)", "clusterIP": "10.96.0.9", "ports": [
              {"name": "datacenters", "port": 8443, "nodePort": 30001}, {"name": "peers", "port": 8444, "nodePort": 30002}]},
             "status": {"loadBalancer": {"ingress": [\(ingress)]}}}
            """)
        return GatewayEntrance(service: service, given: given, node: "10.0.0.1").map {
            "\($0.host) \($0.datacenterPort) \($0.peerPort)"
        }
    }

    @Test func theTypeOfTheServiceDecides() throws {
        #expect(try self.entrance("NodePort") == "10.0.0.1 30001 30002")
        #expect(try self.entrance("NodePort", given: "nodes.example") == "nodes.example 30001 30002")
        #expect(try self.entrance("ClusterIP") == "10.96.0.9 8443 8444")
        #expect(try self.entrance("LoadBalancer") == nil)
        #expect(try self.entrance("LoadBalancer", ingress: #"{"ip": "203.0.113.1"}"#) == "203.0.113.1 8443 8444")
        #expect(try self.entrance("LoadBalancer", ingress: #"{"hostname": "lb.example"}"#) == "lb.example 8443 8444")
    }
}
