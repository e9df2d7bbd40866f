import Raft
import Registry
import Units

extension Replica {
    mutating func snapshotIfDue(into directives: inout [ReplicaDirective]) {
        guard
            self.registry.appliedIndex >= self.snapshotRetryAt
                || self.bytesSinceSnapshot >= UInt64(self.settings.snapshotThresholdBytes.rawValue)
        else { return }
        let entries = self.registry.appliedIndex.distance(from: self.snapshotIndex)
        if self.settings.snapshotIsDue(
            entries: entries, bytes: self.bytesSinceSnapshot, rows: self.registry.rowCount,
            snapshotBytes: self.snapshotBytes, age: self.calledAt.since(self.snapshotAt))
        {
            self.takeSnapshot(into: &directives)
        }
    }

    mutating func snapshotIfQuiet(at now: Instant, into directives: inout [ReplicaDirective]) {
        guard now.since(self.quietMark.at) >= ReplicaSettings.quiet.time else { return }
        let applied: LogIndex = self.registry.appliedIndex
        let isQuiet: Bool = applied < self.quietMark.applied.advanced(by: ReplicaSettings.quiet.entries)
        self.quietMark = (applied, now)
        guard isQuiet, applied >= self.snapshotRetryAt,
            self.settings.quietSnapshotIsDue(
                entries: applied.distance(from: self.snapshotIndex),
                bytes: self.snapshotBytes + self.bytesSinceSnapshot, rows: self.registry.rowCount,
                age: now.since(self.snapshotAt))
        else { return }
        self.takeSnapshot(into: &directives)
    }

    /// Starts a snapshot unless one is under way. The snapshot uses a copy of the state, so writes continue meanwhile.
    mutating func takeSnapshot(into directives: inout [ReplicaDirective]) {
        let written: LogIndex = self.mustRewriteSnapshot ? .zero : self.snapshotIndex
        guard !self.snapshotInProgress, self.registry.appliedIndex > written else { return }
        self.mustRewriteSnapshot = false
        self.passChanges(into: &directives)
        self.snapshotInProgress = true
        (self.bytesSinceSnapshot, self.snapshotAt) = (0, self.calledAt)
        let index = self.registry.appliedIndex
        let (configuration, configurationIndex) = self.raft.configuration(at: index)
        directives.append(
            .takeSnapshot(
                SnapshotRequest(
                    registry: self.registry, index: index, term: self.registry.appliedTerm,
                    configuration: configuration, configurationIndex: configurationIndex)))
    }

    mutating func snapshotWritten(_ meta: SnapshotMeta?, at now: Instant, into directives: inout [ReplicaDirective]) {
        self.snapshotInProgress = false
        defer { if self.mustRewriteSnapshot { self.takeSnapshot(into: &directives) } }
        if meta == nil {
            // The disk may be too full. Wait for more entries before the next attempt, instead of filling the disk
            // after each entry.
            self.snapshotRetryAt = self.registry.appliedIndex.advanced(by: max(1, self.settings.snapshotThreshold / 16))
        }
        // If the leader has sent a newer snapshot meanwhile, this server's own is useless.
        guard let meta, meta.index >= self.snapshotIndex else { return }
        self.snapshotIndex = meta.index
        self.snapshotBytes = meta.totalBytes
        let trailing = UInt64(self.settings.trailingLogs)
        let usual = LogIndex(meta.index.rawValue > trailing ? meta.index.rawValue - trailing : 0)
        let bySize: LogIndex = self.logSizes.cut(
            keeping: self.settings.trailingBytes(snapshotBytes: meta.totalBytes), upTo: meta.index)
        let through = max(usual, bySize, min(self.droppedThrough, meta.index))
        self.logSizes.remove(through: through)
        self.raftStep(.snapshotTaken(meta: meta, compactedTo: through), at: now, into: &directives)
        if through > .zero { directives.append(.compact(through: through)) }
    }

    mutating func snapshotLoaded(
        _ meta: SnapshotMeta, registry: Registry?, from: NodeID, at now: Instant,
        into directives: inout [ReplicaDirective]
    ) {
        if let registry {
            invariant(
                registry.appliedIndex == meta.index && registry.appliedTerm <= meta.term,
                "snapshot of \(meta.index) in term \(meta.term) holds a state of \(registry.appliedIndex) "
                    + "in \(registry.appliedTerm)")
            self.registry = registry
            self.clock.learn(registry.newestWallTime, at: now)
            self.snapshotIndex = meta.index
            self.snapshotBytes = meta.totalBytes
            (self.bytesSinceSnapshot, self.snapshotAt) = (0, now)
            self.refuseProposals(into: &directives)
            self.everythingTouched = true
            self.appliedInStep = true
        }
        self.raftStep(
            .snapshotInstalled(meta: meta, succeeded: registry != nil, from: from), at: now, into: &directives)
    }
}
