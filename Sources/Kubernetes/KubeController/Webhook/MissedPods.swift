import JSON
import KubeClient
import KubeMapping
import Logging
import Units

/// Reports annotated pods that the webhook never saw. It holds one page of pods at a time, and watches none.
struct MissedPods: Sendable {
    private static let mostReports: Int = 100
    private static let message: String =
        "the pod has connect-inject but no sidecar, so it accepts all callers. Replace the pod"

    let kube: KubeClient
    let logger: Logger

    /// Repeats the report each hour, because Kubernetes keeps an Event for that long.
    func run() async {
        var outage = Outage("looking for pods without a sidecar", logger: self.logger)
        while !Task.isCancelled {
            do {
                try await self.report()
                outage.end()
                try? await Task.sleep(for: .seconds(3600))
            } catch {
                outage.note(error)
                try? await Task.sleep(for: .seconds(60))
            }
        }
    }

    private func report() async throws {
        let selector: String = PercentEncoding.of("!\(PodInstance.injectedLabel)")
        var missed: [ObjectMeta] = []
        var (count, next): (Int, String) = (0, "")
        repeat {
            let path: String = "/api/v1/pods?labelSelector=\(selector)&limit=20&continue=\(PercentEncoding.of(next))"
            let page: JSONValue = try await self.kube.get(path) ?? .null
            for pod: JSONValue in page["items"].elements where PodReview.lacksSidecar(pod) {
                count += 1
                if count <= Self.mostReports { missed.append(ObjectMeta(of: pod)) }
            }
            next = page["metadata"]["continue"].text ?? ""
        } while !next.isEmpty
        var outage = Outage("creating an Event for a pod without a sidecar", logger: self.logger)
        for pod: ObjectMeta in missed where !Task.isCancelled {
            self.logger.warning("\(Self.message)", metadata: ["pod": "\(pod.key)"])
            do {
                try await self.kube.warn(of: pod, kind: "Pod", reason: "SidecarMissing", message: Self.message)
            } catch {
                outage.note(error)
            }
        }
        if count > missed.count { self.logger.warning("\(count - missed.count) more annotated pods have no sidecar") }
    }
}
