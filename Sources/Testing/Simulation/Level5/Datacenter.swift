import ClusterAPI
import Protocol
import Raft
import RaftInvariants
import Registry
import Replication
import Units

/// Level 5: one cluster, and the state that its committed entries make.
/// Unchecked: all worlds of a run use only one thread.
final class Datacenter: @unchecked Sendable {
    unowned let all: Datacenters
    let name: String
    private(set) var world: World
    private(set) var state: Registry = .init()
    var backup: Registry?
    /// False if the operator leaves a held copy as it is.
    var accepts: Bool = true

    static let primaryName: String = "dc1"

    init(_ name: String, _ world: World, among all: Datacenters) {
        (self.name, self.world, self.all) = (name, world, all)
        world.datacenter = self
    }

    var isPrimary: Bool { self.name == Self.primaryName }
    var hasLinks: Bool { self.state.featureLevel >= Registry.linksLevel }
    var position: CopyPosition? { CopyPosition(in: self.state) }
    var servers: [SimulatedServer] { self.world.nodes.compactMap { ($0 as? ReplicaNode)?.server } }

    /// Returns at once. The committed entries show later whether the command took effect.
    func propose(_ command: LogCommand) {
        let server: SimulatedServer? = self.all.random.pick(self.servers)
        server?.propose(command, identity: "operator", timeout: .seconds(2), number: nil, by: nil) { _ in }
    }

    /// Replaces the servers by empty ones.
    func empty() {
        (self.world, self.state) = (self.world.successor(), Registry())
        self.world.datacenter = self
        self.world.begin(after: SwarmOptions.second)
    }

    /// - Parameter envelope: nil for an entry without a command.
    func committed(_ envelope: LogEnvelope?, _ entry: Entry) {
        guard let envelope else {
            self.state.applyEmpty(at: entry.index, term: entry.term)
            return
        }
        let before: Registry = self.state
        do { _ = try self.state.apply(envelope, at: entry.index, term: entry.term) } catch {
            return self.world.invariants.fail("I19", "\(self.name) can't apply entry \(entry.index): \(error)")
        }
        let violation: CopyChecks.Violation? =
            self.isPrimary
            ? self.all.checks.primaryChanged(from: before, to: self.state)
            : self.all.checks.secondaryChanged(from: before, to: self.state)
        if let violation {
            self.world.invariants.fail(violation.id, "\(self.name), entry \(entry.index): \(violation.text)")
        }
    }

    /// True if each server of this secondary reports that its copy is current, or held with nobody to accept.
    var isSettled: Bool {
        let isHeld: Bool = !self.accepts && self.position?.phase == .held
        return (isHeld || self.position?.point == self.all.primary.state.lineage.value?.present)
            && self.world.downCount == 0
            && self.servers.allSatisfy {
                $0.copying?.follower.position == self.position
                    && $0.copying?.follower.status?.state == (isHeld ? .held : .current)
            }
    }
}
