import APIClient
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import Units

/// Keeps the Raft configuration in step with the servers' StatefulSet.
public struct ChartServers: Sendable {
    /// The pod's grace period is 60 s.
    private static let leavingTime: Duration = .seconds(50)

    private let path: String
    private let kube: KubeClient
    private let serai: any AgentAPI
    private let logger: Logger

    public init(namespace: String, kube: KubeClient, serai: any AgentAPI, logger: Logger) {
        self.path = "/apis/apps/v1/namespaces/\(namespace)/statefulsets/\(ServerCount.statefulSet)"
        self.kube = kube
        self.serai = serai
        self.logger = logger
    }

    /// Publishes the unsafe numbers of replicas, and removes surplus servers that have stopped without leaving.
    func reconcile() async throws {
        let count: ServerCount
        do {
            count = try await self.count()
        } catch {
            // The servers use the same token to leave.
            if (error as? APIClientError)?.refusal?.status == 403 { _ = try await self.publish(nil) }
            throw error
        }
        try await self.removeStranded(count, replicas: self.publish(count))
    }

    /// Runs in a pod that is being deleted. Its server leaves the cluster if the StatefulSet will not replace it.
    public func leaveIfSurplus(_ pod: String) async throws {
        let deadline: ContinuousClock.Instant = .now + Self.leavingTime
        var outage = Outage("leaving the cluster", logger: self.logger)
        var replicas: Int?
        while true {
            do {
                replicas = Self.replicas(of: try await self.kube.get(self.path, timeout: .seconds(5)) ?? .null)
            } catch {
                // An uninstallation takes the account away.
                if replicas == nil, [401, 403].contains((error as? KubeError)?.status) { return }
                outage.note(error)
            }
            if let replicas {
                guard ServerCount.isSurplus(pod, replicas: replicas) else { return }
                do {
                    // A dead server can keep this one from leaving, and the operator may be away.
                    try await self.removeStranded(self.count(), replicas: replicas, except: pod)
                } catch {
                    outage.note(error)
                }
                do {
                    _ = try await self.serai.demand(
                        .PUT, "/v1/agent/leave", timeout: .seconds(20), failing: "The server can't leave")
                    return
                } catch {
                    outage.note(error)
                }
            }
            if .now > deadline { throw SetupFailure("The server stops without leaving the cluster: run serai doctor") }
            try await Task.sleep(for: .milliseconds(500))
        }
    }

    private func count() async throws -> ServerCount {
        let reply: AgentReply = try await self.serai.send(.GET, "/v1/operator/autopilot/health", timeout: .seconds(5))
        // This route says 429 while a server is unhealthy.
        let health: JSONValue = (try? JSONValue.parse(reply.body)) ?? .null
        if health["Servers"].elements.isEmpty { try reply.demandSuccess(mostBytes: 1024) }
        return ServerCount(health: health)
    }

    /// Returns the number of replicas. Without a count, all smaller numbers are unsafe.
    private func publish(_ count: ServerCount?) async throws -> Int {
        guard let set: JSONValue = try await self.kube.get(self.path) else { return 0 }
        let unsafe: [Int] = count?.unsafeReplicas ?? Array(1..<ServerCount.mostReplicas)
        // The admission policy reads both. With fewer ready pods than healthy servers, it takes the list for outdated.
        let wanted: [String: String] = [
            "unsafe-replicas": unsafe.map { String($0) }.joined(separator: ","),
            "healthy-servers": String(count?.healthyPods(replicas: Self.replicas(of: set)) ?? 0),
        ]
        if wanted.contains(where: { set["metadata"]["annotations"][$0.key].text != $0.value }) {
            let meta = JSONValue(["annotations": JSONValue(texts: wanted)])
            try await self.kube.patch(self.path, JSONValue(["metadata": meta]))
        }
        return Self.replicas(of: set)
    }

    private func removeStranded(_ count: ServerCount, replicas: Int, except own: String = "") async throws {
        for name in count.stranded(replicas: replicas) where name != own {
            _ = try await self.serai.demand(
                .PUT, "/v1/agent/force-leave/" + PercentEncoding.of(name), query: [("prune", nil)],
                timeout: .seconds(10), failing: "The surplus server \(name) can't be removed")
            self.logger.info("removed a surplus server", metadata: ["name": "\(name)"])
        }
    }

    private static func replicas(of set: JSONValue) -> Int {
        ObjectMeta(of: set).isTerminating ? 0 : Int(set["spec"]["replicas"].integer ?? 0)
    }
}
