import AccessPolicy
import Certificates
import ClusterAPI
import Protocol
import Registry
import Transport
import Units

// Answers the views of agents: the answer is sent when the topic differs from what the agent has.
extension AgentService {
    private static var longestWait: Nanoseconds { .seconds(60) }
    private static var readTime: Nanoseconds { .seconds(5) }

    package func answer(_ request: PeerViewRequest) async -> PeerResponse {
        guard let topic = ViewTopic(kind: request.kind, key: Array(request.key)) else {
            return .failure(400, "this server does not know this kind of data: upgrade it to the agent's version")
        }
        // The keys are sealed, but only servers need them.
        if case .documents(let kinds) = topic, kinds.contains(MeshAuthorityState.kind) {
            return .failure(403, "agents may not read the keys of the mesh")
        }
        if self.ports.guardsViews, !topic.isOpenToAgents {
            return .failure(403, "an agent may follow only the catalog and configuration entries")
        }
        let began: Instant = self.ports.surroundings.now()
        let deadline: Instant = began + min(.milliseconds(UInt64(request.waitMs)), Self.longestWait)
        let digest: [UInt8] = Array(request.digest)
        do throws(ClusterError) {
            while true {
                let now: Instant = self.ports.surroundings.now()
                var view: ReadView = try await self.router.view(.stale, timeout: Self.readTime)
                // Within one history, the agent must never show an older state than it already did.
                if view.registry.appliedIndex.rawValue < request.applied {
                    view = try await self.router.view(.default, timeout: Self.readTime)
                }
                let isOtherHistory: Bool = view.registry.appliedIndex.rawValue < request.applied
                let version: ViewCache.Version = await self.ports.viewCache.version(of: topic, in: view.registry)
                let left: Nanoseconds = deadline.since(now)
                let hasNewIndex: Bool = version.part.index != request.index && (left == .zero || !topic.hasSharedIndex)
                let hasChanged: Bool = isOtherHistory || version.digest != digest || hasNewIndex
                if hasChanged || left == .zero {
                    return await self.answer(hasChanged ? version : nil, topic, digest, view, held: now.since(began))
                }
                // In a cancelled task the wait ends at once. The agent has gone.
                if self.ports.withLeases({ $0.isDismissing }) || Task.isCancelled {
                    return .failure(503, "this server is stopping")
                }
                // If nothing changed up to a later index, the version is still current at that index.
                let seen: LogIndex = max(version.part.appliedIndex, view.registry.appliedIndex)
                try await self.router.waitForChange(of: version.part.watch, after: seen, timeout: left)
            }
        } catch {
            return RefusalWire.response(to: error)
        }
    }

    /// - Parameter version: nil if the agent is up to date.
    private func answer(
        _ version: ViewCache.Version?, _ topic: ViewTopic, _ digest: [UInt8], _ view: ReadView, held: Nanoseconds
    ) async -> PeerResponse {
        var response: PeerResponse = PeerResponse()
        response.view = PeerViewAnswer()
        response.view.applied = view.registry.appliedIndex.rawValue
        response.view.lastContactNs = view.lastContact.rawValue
        response.view.knownLeader = view.knownLeader
        response.view.heldNs = held.rawValue
        guard let version else { return response }
        guard let difference = await self.ports.viewCache.difference(to: version, of: topic, from: digest) else {
            return .failure(413, "there are too many rows to send to an agent")
        }
        response.view.difference = .init(difference)
        response.view.digest = .init(version.digest)
        response.view.index = version.part.index
        response.view.applied = max(response.view.applied, version.part.appliedIndex.rawValue)
        return response
    }
}

extension ViewTopic {
    /// True if the index rises with each change of any service. That alone is no reason to send thousands of answers.
    fileprivate var hasSharedIndex: Bool { if case .meshService = self { true } else { false } }
}
