import ClusterAPI
import Diagnosis
import Registry
import Synchronization

extension ServerMigration {
    /// Why the leader can't copy Consul's records. It begins with "can't".
    public var stall: String? {
        guard self.cluster.currentView?.reading(Self.isUnderWay(in:)) == true else { return nil }
        let (isReachable, mirror): (Bool, Mirror?) = self.state.withLock { ($0.isReachable, $0.mirror) }
        guard isReachable else { return "can't reach Consul" }
        return mirror?.state.withLock { $0.troubles[Mirror.copying] }.map { "can't \(Mirror.copying): \($0)" }
    }

    /// This server's part of `serai doctor`. Only the leader knows the troubles of the copy.
    public var remarks: Remarks {
        if self.cluster.currentView?.reading({ MigrationRecord.isUnreadable(in: $0) }) == true {
            return Remarks(findings: [
                Finding(
                    "migration-stalled", .warning, subjects: [self.cluster.identity.nodeName],
                    summary: "The record of the migration can't be read, so writes, keys and sessions fail.",
                    remedy: "\(Self.unreadableRemedy).", command: "serai migrate status")
            ])
        }
        guard let view = self.cluster.currentView, let record = view.reading({ MigrationRecord(in: $0) }) else {
            return Remarks()
        }
        if record.phase == .finished {
            return record.outcome?.copyAgeMilliseconds == nil ? Remarks() : Self.unmovedMachines(in: view.registry)
        }
        var remarks: Remarks = .init(notes: [
            "A migration is under way: Consul owns the data until serai migrate finish."
        ])
        if !self.state.withLock({ $0.isReachable }) {
            remarks.findings.append(
                Finding(
                    "migration-consul-unreachable", .critical, subjects: [self.cluster.identity.nodeName],
                    summary:
                        "Consul at \(listing(record.addresses)) is unreachable or has no leader, so writes, keys and sessions fail.",
                    remedy:
                        "Repair Consul, or give its new addresses to serai migrate start. If it is lost for good, run "
                        + "serai migrate finish -consul-is-lost.", command: "serai migrate status"))
        } else if let trouble = self.state.withLock({ $0.mirror })?.troubles.first {
            remarks.findings.append(
                Finding(
                    "migration-stalled", .warning, subjects: [], summary: "The migration \(trouble).",
                    remedy: "Remove the cause. Until then, both sides may show different data.",
                    command: "serai migrate status"))
        }
        return remarks
    }

    private static func unmovedMachines(in registry: Registry) -> Remarks {
        let names: [String] = registry.allNodes().value.map(\.name).filter {
            registry.check(CatalogPlan.gossipCheck, onNode: $0) != nil
        }
        if names.isEmpty { return Remarks() }
        return Remarks(findings: [
            Finding(
                "migration-machines-left", .warning, subjects: names,
                summary:
                    "These machines still have Consul's agent, so nothing updates their health: \(listing(names)).",
                remedy: "Run serai migrate node there, or deregister their nodes.", command: "serai members")
        ])
    }
}
