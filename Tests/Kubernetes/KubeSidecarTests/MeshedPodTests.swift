import APIClient
import JSON
import KubeMapping
import KubeSidecar
import MeshCommands
import TestSupport
import Testing

@Suite struct MeshedPodTests {
    @Test func annotationsCannotReplaceThePodsOwnMeta() throws {
        let json: JSONValue = try pod { $0.meta = ["pod-uid": "other", "host": "$POD_NAME"] }.registration
        #expect(json["Meta"]["pod-uid"].text == "u1")
        #expect(json["Meta"]["host"].text == "web-0")
        #expect(json["Check"]["Status"].text == "critical")
    }

    @Test func aTransparentPodRedirectsBothFamiliesButNotDNS() throws {
        let explicit: MeshedPod = try pod()
        #expect(explicit.redirection == nil)
        let text: String = try pod { $0.isTransparent = true }.redirection?.text ?? ""
        #expect(text.contains("\n    meta l4proto tcp redirect to :15001"))
        #expect(text.contains("tcp dport { 53 } return"))
        #expect(text.contains("tcp dport { 20300 } return"))
        #expect(!text.contains("dnat"))
    }

    @Test func aPodRegistersAgainWithANewTokenAndAfterALoss() async throws {
        let token = Shared<String>("one")
        let stored = Shared<String?>(nil)
        let announced = Shared<[String]>([])
        let failsOnce = Shared<Bool>(false)
        let agent = ScriptedAPI { (path: String) -> (status: Int, text: String) in
            if failsOnce.value {
                failsOnce.value = false
                return (500, "")
            }
            if path == "/v1/agent/service/register" { stored.value = token.value }
            if path == "/v1/agent/service/deregister/web-u1" { stored.value = nil }
            return (stored.value == nil ? 404 : 200, "")
        }
        let registration = PodRegistration(of: try pod(), at: agent, logger: quiet) { token.value }
        let keeping: Task<Void, Never> = Task { _ = await registration.keep { announced.value.append($0) } }
        try await eventually("it registers") { announced.value == ["one"] }
        token.value = "two"
        try await eventually("it uses the new token") { stored.value == "two" && announced.value.count == 2 }
        stored.value = nil
        try await eventually("it returns") { stored.value == "two" }
        failsOnce.value = true
        try await eventually("streams start again after an outage") { announced.value == ["one", "two", "two"] }
        keeping.cancel()
        await keeping.value
        await registration.remove()
        #expect(stored.value == nil)
    }

    @Test func onlyARefusedLoginEndsAPodThatHasServed() async throws {
        // The first refusal comes before Envoy's start. The second is about a missing auth method.
        let statuses = Shared<[Int]>([403, 200, 500, 429, 200, 403, 403])
        let agent = ScriptedAPI { _ in (200, "") }
        let registration = PodRegistration(of: try pod(), at: agent, logger: quiet) { () throws -> String in
            let status: Int = statuses.value.first ?? 403
            statuses.value = Array(statuses.value.dropFirst())
            if status == 200 { return "one" }
            let text: String = statuses.value.count == 1 ? "ACL not found: auth method" : "Permission denied"
            throw APIClientError.refused(AgentRefusal(status: status, text: text), failing: nil)
        }
        let failure = Shared<SidecarFailure?>(nil)
        let keeping: Task<Void, Never> = Task { failure.value = await registration.keep { _ in } }
        defer { keeping.cancel() }
        try await eventually("it ends") { failure.value != nil }
        #expect(statuses.value.isEmpty)
    }

    @Test func envoyIsNotReadyWithoutItsCertificatesOrListeners() async throws {
        let started: String = "listener_manager.workers_started: 1\n"
        let late: String = started + "sds.leaf:web.init_fetch_timeout: 1\nsds.leaf:web.update_success: "
        let cases: [(String, Int, Bool)] = [
            ("", 20000, false), (started, 20000, true), (started, 15001, false), ("\(late)0", 20000, false),
            ("\(late)1", 20000, true), ("\(started)listener_manager.total_listeners_warming: 1", 20000, false),
        ]
        for (statistics, port, isReady) in cases {
            let envoy = ScriptedAPI { (200, $0 == "/stats" ? statistics : "public::127.0.0.2:20000\n") }
            let passes: Bool = (try? await EnvoyAdmin(envoy).demandReadiness(ports: [port])) != nil
            #expect(passes == isReady, "\(statistics)")
        }
    }
}
