import ClusterAPI
import JSON
import KubeClient
import KubeMapping
import LocalAgent
import Logging
import NIOCore
import Protocol
import Units

/// The shell of `NodePods`. It acts with the node's own rights, so it does not depend on the token of a pod.
public actor PodWatcher {
    private let nodeName: String
    private let kube: KubeClient
    private let agent: any LocalAgentAPI
    private let logger: Logger
    private let hasEnded: @Sendable (_ token: String) async -> Bool
    private var core: NodePods = .init()
    private var reading: Outage
    private var writing: Outage
    /// This stream has an element when the core may have something to do.
    private let events: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// - Parameter nodeName: the node's name in Kubernetes.
    public init(
        nodeName: String, kube: KubeClient, agent: any LocalAgentAPI, logger: Logger,
        hasEnded: @escaping @Sendable (_ token: String) async -> Bool
    ) {
        self.hasEnded = hasEnded
        self.nodeName = nodeName
        self.kube = kube
        self.agent = agent
        self.logger = logger
        self.reading = Outage("reading a pod", logger: logger)
        self.writing = Outage("updating the instance of a pod", logger: logger)
    }

    public func use(_ grants: NameGrants) {
        self.core.grants = grants
        self.events.continuation.yield()
    }

    /// Runs until it is cancelled.
    public nonisolated func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask {
                await self.kube.follow(
                    NodePod.self, at: "/api/v1/pods", labels: PodInstance.injectedSelector,
                    fields: "spec.nodeName=\(self.nodeName)", logger: self.logger
                ) { await self.receive($0) }
            }
            group.addTask { await self.followRegistrations() }
            for await _ in self.events.stream {
                // Each action waits for a server. So none must wait for another.
                for action in await self.decide() { group.addTask { await self.carryOut(action) } }
                do { try await Task.sleep(for: .milliseconds(20)) } catch { break }
            }
        }
    }

    private func receive(_ change: KubeChange<NodePod>) {
        switch change {
        case .listed(let pods): self.core.listed(pods)
        case .changed(let pod): self.core.changed(pod)
        case .deleted(let pod): self.core.deleted(pod)
        case .lost: self.core.lost()
        }
        self.events.continuation.yield()
    }

    private func followRegistrations() async {
        while !Task.isCancelled {
            let generation: UInt64 = await self.agent.state().generation
            self.events.continuation.yield()
            try? await Task.sleep(for: .milliseconds(100))
            await self.agent.waitForChange(after: generation, timeout: NodePods.readInterval)
        }
    }

    private func decide() async -> [NodePods.Action] {
        let state: LocalState = await self.agent.state()
        let services: [NodePods.Service] = state.services.map {
            NodePods.Service(id: $0.id, name: $0.name, meta: $0.meta, hasPort: $0.port > 0)
        }
        let checks: [NodePods.Check] = state.checks.map {
            NodePods.Check(
                id: $0.id, serviceID: $0.serviceID, isTTL: $0.type == "ttl", status: $0.status, output: $0.output)
        }
        return self.core.actions(services: services, checks: checks, at: SystemClock.now())
    }

    private func carryOut(_ action: NodePods.Action) async {
        do throws(LocalAgentError) {
            try await self.attempt(action)
        } catch {
            switch error {
            // The instance was removed a moment ago.
            case .unknownService, .unknownCheck: break
            case .invalid, .denied, .notTTL, .serviceOfCheckMissing, .unknownMember, .overloaded, .failed:
                self.writing.note(error)
                try? await Task.sleep(for: .seconds(1))
            }
        }
        self.core.finished(action)
        self.events.continuation.yield()
    }

    private func attempt(_ action: NodePods.Action) async throws(LocalAgentError) {
        switch action {
        case .read(let reference): await self.read(reference)
        case .report(let check, let status, let output):
            try await self.agent.updateCheck(check, status: status, output: output)
        case .remove(let id):
            try await self.agent.request(.removeService(id), by: nil)
            self.writing.end()
            self.logger.info("deregistered a service whose pod has ended", metadata: ["service": "\(id)"])
        case .evictService(let id):
            try await self.agent.request(.removeService(id), by: nil)
            self.logger.warning(
                "deregistered a service whose id belongs to another service's pod", metadata: ["service": "\(id)"])
        case .verify(let id):
            let token: String? = await self.agent.registrations().first { $0.id == id }?.token
            guard let token, await self.hasEnded(token) else {
                // The core asks again as soon as this action has finished.
                try? await Task.sleep(for: .seconds(5))
                return
            }
            try await self.agent.request(.removeService(id), by: nil)
            self.logger.warning("deregistered a pod whose name is not granted", metadata: ["service": "\(id)"])
        case .evictCheck(let id):
            try await self.agent.request(.removeCheck(id), by: nil)
            self.logger.warning(
                "deregistered a check whose id belongs to another service's pod", metadata: ["check": "\(id)"])
        }
    }

    private func read(_ reference: PodReference) async {
        do {
            let json: JSONValue? = try await self.kube.get(reference.path, timeout: .seconds(5))
            let pod: NodePod? = json.map { NodePod($0) }
            if pod?.meta.uid == "" { throw KubeError.unreadable("it is not a pod") }
            self.core.found(pod, for: reference)
            self.reading.end()
        } catch {
            self.reading.note(error)
        }
    }
}
