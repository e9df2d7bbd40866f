import Certificates
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import MeshCA
import Protocol
import Registry
import Synchronization
import Units

// A server's part in the migration of a federation. `ConsulFederation` has the rules.
extension ServerMigration: LinkedRelay {
    /// Consul's primary datacenter, until all datacenters have finished. Nil without a federation.
    public static func primaryOfConsul(in registry: Registry) -> String? {
        MigrationRecord(in: registry)?.federation?.primary
    }

    public var takesFarRequests: Bool {
        guard let view = self.cluster.currentView else { return false }
        // After a start, the relay counts as active until it has seen that there is no migration.
        guard let record = view.reading({ MigrationRecord(in: $0) }) else { return true }
        return record.federation != nil || record.phase == .finished
    }

    /// - Parameter isForFinish: copies first, and counts Consul's agents.
    func standing(of record: MigrationRecord?, isForFinish: Bool) async -> ConsulFederation.Standing {
        var standing: ConsulFederation.Standing = .init()
        guard let record else { return standing }
        standing.phase = record.phase
        standing.primary = record.federation?.primary
        standing.isFinishing = record.finish != nil || record.phase == .finished
        let isPrimary: Bool = record.federation?.isSecondary == false
        if isForFinish, standing.isUnderWay, await self.copiesWithoutTrouble(isPrimary: isPrimary) {
            do {
                let members: [ByteKey: ConsulMember] = try await self.client(for: record).members(withLeft: true)
                standing.agents = members.values.count { !$0.isServer && !$0.hasMoved }
            } catch {
                self.warn(cannot: "count Consul's agents for another datacenter", "\(error)")
            }
        }
        if let registry = self.cluster.currentView?.registry {
            standing.hasCopy = CopyStamp.document(in: registry) != nil
            standing.root = registry.meshRoots?.activeID
        }
        return standing
    }

    /// Empty unless this server leads, and completes a copy that begins after this call.
    func statusOfNewCopy() async -> MigrationStatus {
        let mirror: Mirror? = self.state.withLock { $0.mirror }
        guard let mirror, await mirror.copiesAtOnce(within: .seconds(15)) else { return MigrationStatus() }
        return await self.status(isFresh: false)
    }

    /// Only the primary must complete a new copy. Two secondaries that finish together would wait for each other.
    private func copiesWithoutTrouble(isPrimary: Bool) async -> Bool {
        let question: PeerHTTPRequest = MigrationPath.request(
            "PUT", MigrationPath.status, isPrimary ? "?new" : "?fresh")
        let status: MigrationStatus?
        if let answer = await self.askLeader(question, timeout: .seconds(18)) {
            status = try? JSONDecoder().decode(MigrationStatus.self, from: answer.body)
        } else if isPrimary {
            status = await self.statusOfNewCopy()
        } else {
            status = await self.status(isFresh: true)
        }
        // Only a leader with a copy lists machines.
        return status.map { $0.troubles.isEmpty && !$0.machines.isEmpty } ?? false
    }

    /// The fields of the route `phase` that `migrate node` needs.
    func news(of federation: ConsulFederation) async -> [String: String] {
        let replies: [String: ConsulFederation.Reply] = await self.links()?.migrations(isForFinish: false) ?? [:]
        let finishing: [String] = replies.filter { $0.value.standing?.isFinishing == true }.map(\.key)
        let silent: [String] = federation.others.filter { replies[$0]?.standing == nil }
        return [
            "Obstacle": federation.obstaclesToMove(replies).first ?? "", "Finishing": listing(finishing),
            "Silent": listing(silent),
        ]
    }

    /// Removes the federation from a finished record once no write can reach a Consul any more.
    func forgetFederationIfMoved(_ record: MigrationRecord) async {
        guard let replies = await self.links()?.migrations(isForFinish: false),
            replies.values.allSatisfy({ $0.standing?.isUnderWay == false })
        else { return }
        var next: MigrationRecord = record
        next.federation = nil
        // The caller repeats it.
        _ = try? await record.replace(by: next, in: self.cluster)
    }
}

extension DatacenterAPI {
    /// Asks all linked datacenters, or only one.
    func migrations(isForFinish: Bool, only: String? = nil) async -> [String: ConsulFederation.Reply] {
        let question: PeerHTTPRequest = MigrationPath.request("GET", MigrationPath.phase, isForFinish ? "?finish" : "")
        let timeout: Nanoseconds = isForFinish ? .seconds(20) : .seconds(4)
        return await withTaskGroup(of: (String, PeerHTTPResponse?).self) { group in
            for name in self.names where only == nil || name == only {
                guard let link = self.forwarder(to: name) else { continue }
                group.addTask {
                    let answer: PeerHTTPResponse? = try? await link.forward(question, retry: .read, timeout: timeout)
                    return (name, answer)
                }
            }
            var replies: [String: ConsulFederation.Reply] = [:]
            for await (name, answer) in group {
                replies[name] = .silence
                guard let answer, answer.status == 200,
                    let standing = try? JSONDecoder().decode(ConsulFederation.Standing.self, from: answer.body)
                else { continue }
                replies[name] = .response(standing)
            }
            return replies
        }
    }
}
