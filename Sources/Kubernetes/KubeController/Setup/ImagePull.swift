import JSON
import KubeClient
import KubeMapping
import Logging
import Units

/// Waits for the pods of the DaemonSet `serai-pull`, except on nodes that are not ready or have no room.
public struct ImagePull: Sendable {
    private struct Pending: Error, CustomStringConvertible {
        let description: String
    }

    private let namespace: String
    private let kube: KubeClient
    private let logger: Logger

    public init(namespace: String, kube: KubeClient, logger: Logger) {
        self.namespace = namespace
        self.kube = kube
        self.logger = logger
    }

    public func wait() async throws {
        try await repeatSetup("pulling the image", logger: self.logger) {
            let place: String = "namespaces/\(self.namespace)"
            let set: JSONValue = try await self.kube.get("/apis/apps/v1/\(place)/daemonsets/serai-pull") ?? .null
            let pods: String = "/api/v1/\(place)/pods?labelSelector=app.kubernetes.io/component%3Dpull&limit=100"
            var (count, next): (Int64, String) = (0, "")
            repeat {
                let page: JSONValue = try await self.kube.get("\(pods)&continue=\(PercentEncoding.of(next))") ?? .null
                for pod: JSONValue in page["items"].elements {
                    let owner: JSONValue = pod["metadata"]["ownerReferences"].elements.first ?? .null
                    guard owner["uid"] == set["metadata"]["uid"] else { continue }
                    try await self.check(pod)
                    count += 1
                }
                next = page["metadata"]["continue"].text ?? ""
            } while !next.isEmpty
            guard let wanted: Int64 = set["status"]["desiredNumberScheduled"].integer, wanted > 0, count >= wanted
            else { throw Pending(description: "the DaemonSet serai-pull lacks pods") }
        }
    }

    private func check(_ pod: JSONValue) async throws {
        let container: JSONValue = pod["status"]["containerStatuses"].elements.first ?? .null
        if container["ready"].flag == true || Self.condition("PodScheduled", of: pod) == "False" { return }
        guard let name: String = pod["spec"]["nodeName"].text else { throw Pending(description: "a pod has no node") }
        let node: JSONValue = try await self.kube.get("/api/v1/nodes/\(name)") ?? .null
        guard Self.condition("Ready", of: node) == "True" else { return }
        let reason: String = container["state"]["waiting"]["message"].text ?? "its pod has not started"
        throw Pending(description: "the node \(name) does not run the new image: \(reason)")
    }

    private static func condition(_ type: String, of object: JSONValue) -> String? {
        object["status"]["conditions"].elements.first { $0["type"].text == type }?["status"].text
    }
}
