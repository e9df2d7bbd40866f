import Admission
import ClusterAPI
import Protocol
import Raft
import RaftRecovery
import SwiftProtobuf
import Units

/// Commands and jobs that change the members need this much of their server.
public protocol MemberPorts: JobPorts, AgentPorts {
    var currentConfiguration: Configuration { get }
    var formerServers: FormerServers { get }
    var ownAddress: String { get }
    /// `bootstrap_expect`.
    var expectedVoters: Int { get }
    var conflict: LogConflict? { get }
    var observations: PeerObservations { get }

    func address(of id: NodeID) -> String?
    func hasRevoked(_ server: NodeID) -> Bool
    /// Accepts this server although it is revoked. Nil ends that.
    func pardon(_ leader: NodeID?)
    func statusHere() async -> PeerRaftStatus
    /// Nil without a response. A response may report an error.
    func send(_ request: PeerRequest, to address: String, timeout: Nanoseconds) async -> PeerResponse?
    func survey(of addresses: [String]) async -> Survey
    func raiseFeatureLevel(to level: UInt32, within time: Nanoseconds) async -> PeerResponse
    /// The client agents that have connected since an earlier `count`. Nil if no node has.
    func agents(greetedAfter count: UInt64) -> (bindings: [NodeBinding], count: UInt64)?

    /// Lists the lost entries, puts the log aside, and starts again as a new server.
    func rejoin(losing entries: ClosedRange<LogIndex>?) async throws
    /// Ends the process, because its state differs from that of others.
    func stop(_ reason: String)
}

extension MemberPorts {
    /// The jobs that keep the members, and what the state says about them, in order.
    public func keepers(autopilot: AutopilotSettings, nodeLease: Nanoseconds, directory: String) -> [any ServerJob] {
        [
            Autopilot(server: self, configured: autopilot, nodeLease: nodeLease),
            AdmissionKeeper(server: self),
            AgentBinder(server: self),
            CoordinateWriter(server: self),
            StateComparer(server: self, directory: directory),
            ConflictHealer(server: self),
            ReplacementFinder(server: self),
        ]
    }

    func surveyOthers() async -> Survey {
        await self.survey(of: self.currentConfiguration.allMembers.filter { $0.id != self.nodeID }.map(\.address))
    }

    /// Also asks the members that only others know.
    func surveyAll() async -> Survey {
        let known: Set<String> = Set(self.currentConfiguration.allMembers.map(\.address)).subtracting([self.ownAddress])
        let survey: Survey = await self.survey(of: known.sorted())
        let all: Set<String> = known.union(survey.servers.flatMap(\.members).map(\.address)).subtracting([
            self.ownAddress
        ])
        return all == known ? survey : await self.survey(of: all.sorted())
    }

    /// The ids of the other voters that keep up with a leader by its own account, including its own. Nil if they are no quorum.
    func quorum(following leader: NodeID, at address: String) async -> [UInt64]? {
        let request: PeerRequest = .with { $0.raftAdmin.kind = .list }
        guard let status = await self.send(request, to: address, timeout: .seconds(3))?.raftStatus,
            status.leader == leader.rawValue, status.commit > 0, !status.configuration.joint
        else { return nil }
        let voters: [ServerHealth] = ServerHealth.all(status).filter(\.isVoter)
        let following: [ServerHealth] = voters.filter {
            $0.member.id != self.nodeID.rawValue && $0.lastContact < .milliseconds(500) && !$0.isQuarantined
                && $0.lastIndex >= status.commit
        }
        guard 2 * following.count > voters.count else { return nil }
        return following.map { $0.member.id }
    }

    func statusOfOthers(_ question: PeerStatus, timeout: Nanoseconds) async -> [(
        member: Member, status: PeerStatusAnswer
    )] {
        let members: [Member] = self.currentConfiguration.allMembers
        return await withTaskGroup(of: (member: Member, status: PeerStatusAnswer)?.self) { group in
            for member in members where member.id != self.nodeID {
                group.addTask {
                    await self.call(.with { $0.status = question }, of: member, timeout: timeout).map {
                        (member, $0.status)
                    }
                }
            }
            return await group.reduce(into: []) { if let answer = $1 { $0.append(answer) } }
        }
    }
}
