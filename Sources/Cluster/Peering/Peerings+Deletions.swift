import ClusterAPI
import Federation
import Logging
import Protocol
import Registry
import Units

// The end of a peering, and how the peer learns of it.
extension Peerings {
    public func delete(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        let registry: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        let deletion: PeeringDeletion? = registry.peeringRecords.first { $0.name == name }.flatMap { .init(of: $0) }
        if let deletion {
            _ = try await DocumentStore(self.ports).put(deletion.document, newestKept: PeeringDeletion.mostKept)
        }
        try await self.change(name, store, deletesUnreadable: true) { stored, _ in stored = nil }
        guard let deletion, deletion.isOwed, self.isEnabled else { return }
        do throws(ClusterError) {
            try await self.tell(deletion)
        } catch {
            self.logger.warning(
                "a deleted peer was not told, and keeps its last rows. The leader tries again until it responds",
                metadata: ["peer": "\(name)", "reason": "\(error)"])
        }
    }

    public func untoldDeletions(in registry: Registry) -> Int { registry.owedDeletions.count }

    /// Runs until cancelled. Without an owed deletion it only waits.
    func repeatDeletions() async {
        let backoff: Backoff = .init(from: .seconds(1), to: .seconds(60))
        var attempt: Int = 1
        while !Task.isCancelled, self.isEnabled {
            await Channel.pause(backoff.shortest(after: attempt))
            let seen: (isOwed: Bool, index: LogIndex)? = self.ports.currentView?.reading {
                (!$0.owedDeletions.isEmpty, $0.appliedIndex)
            }
            if let seen, !seen.isOwed {
                let watch: [WatchKey] = ViewTopic.documents(Registry.peeringKind, PeeringDeletion.kind).watch
                try? await self.ports.waitForChange(of: watch, after: seen.index, timeout: .seconds(600))
                attempt = 1
            } else if self.ports.isLeader, let view = try? await self.ports.view(.default, timeout: .seconds(10)) {
                for deletion in view.registry.owedDeletions where (try? await self.tell(deletion)) != nil {
                    self.logger.notice("a deleted peer was told", metadata: ["peer": "\(deletion.name)"])
                }
                attempt += 1
            }
        }
    }

    private func tell(_ deletion: PeeringDeletion) async throws(ClusterError) {
        let request: PeerRequest = PeerMethod.end.request(deletion.peer.id, body: Array(deletion.id.utf8))
        let response: DeletionResponse = try await self.visit(
            deletion.peer, as: deletion.name, PeerHistory(of: self.ports).attached(to: request))
        if let known = deletion.founding, known != 0, let history = response.history, history.far.founding != known {
            throw .refused(.unavailable, "the peer has new servers, which have not restored its backup yet")
        }
        _ = try await DocumentStore(self.ports).delete(PeeringDeletion.kind, deletion.id)
    }
}
