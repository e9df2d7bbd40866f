import ClusterAPI
import NodeParts
import Protocol
import Testing
import Transport
import Units

struct TrafficTests {
    private func traffic(_ http: PeerHTTPRequest) -> TrafficClass {
        var request = PeerRequest()
        request.http = http
        return request.traffic
    }

    private func ofClient(_ method: String, _ target: String) -> TrafficClass {
        var http = PeerHTTPRequest()
        (http.method, http.target, http.headers) = (method, target, [PeerHeader(ForwardedHeader.origin, "a1")])
        return self.traffic(http)
    }

    @Test func revocationsAndRenewalsDoNotWaitBehindClients() {
        #expect(self.traffic(CallerQuestions.change(after: 1, wait: .seconds(60))) == .cluster)
        #expect(self.traffic(CallerQuestions.outdated([], since: 1, rightAt: 1)) == .cluster)
        #expect(self.traffic(CallerQuestions.rights(of: "secret", since: 1)) == .urgent)
        #expect(self.ofClient("PUT", "/v1/session/renew/1") == .urgent)
        #expect(self.ofClient("DELETE", "/v1/acl/token/1") == .urgent)
    }

    @Test func aClientCannotPassForTheCluster() {
        let long = String(repeating: "x", count: 3000)
        #expect(self.ofClient("GET", "\(NodePath.accessIndex)?index=9") == .clients)
        #expect(self.ofClient("PUT", "/v1/session/renew/" + long) == .clients)
        #expect(self.traffic(CallerQuestions.rights(of: long, since: 1)) == .clients)
    }
}
