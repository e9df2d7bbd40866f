import APIClient
import KubeMapping
import KubeSidecar
import Logging
import NIOCore
import Synchronization

let quiet = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

func pod(_ change: (inout SidecarPlan) -> Void = { _ in }) throws -> MeshedPod {
    var plan = SidecarPlan(service: "web", agent: "agent.invalid", authMethod: "kubernetes")
    change(&plan)
    return try MeshedPod(environment: [
        "SERAI_POD": plan.text, "POD_NAME": "web-0", "POD_NAMESPACE": "shop", "POD_UID": "u1", "POD_IP": "127.0.0.2",
    ])
}

final class Shared<Value: Sendable>: Sendable {
    private let stored: Mutex<Value>

    init(_ value: Value) { self.stored = Mutex(value) }

    /// Only one task may change it at a time.
    var value: Value {
        get { self.stored.withLock { $0 } }
        set { self.stored.withLock { $0 = newValue } }
    }
}

struct ScriptedAPI: AgentAPI {
    let answer: @Sendable (_ path: String) throws -> (status: Int, text: String)

    func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        let found: (status: Int, text: String) = try self.answer(path)
        return AgentReply(status: found.status, body: Array(found.text.utf8))
    }
}
