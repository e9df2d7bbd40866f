import SidecarProxy
import Testing

@Suite struct RegisteredProxyTests {
    @Test func aServicesSidecarIsFound() async throws {
        let mesh = try FakeMesh()
        let proxy = #"{"ID":"w-sidecar-proxy","Kind":"connect-proxy","Proxy":{"DestinationServiceID":"w"}}"#
        mesh.tell("/v1/agent/services", #"{"w":{"ID":"w"},"w-sidecar-proxy":\#(proxy)}"#)
        #expect(try await SidecarSearch.proxy(for: "w", mesh) == "w-sidecar-proxy")
    }

    @Test func whatIsMissingIsSaid() async throws {
        let mesh = try FakeMesh()
        mesh.tell("/v1/agent/services", #"{"w":{"ID":"w"}}"#)
        for (id, reason) in [("w", "sidecar_service"), ("x", "no service with that id")] {
            do {
                _ = try await SidecarSearch.proxy(for: id, mesh)
                Issue.record("found a proxy for \(id)")
            } catch {
                #expect("\(error)".hasPrefix("No sidecar proxy registered for \(id)"))
                #expect("\(error)".contains(reason))
            }
        }
    }
}
