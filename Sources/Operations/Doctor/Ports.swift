import Certificates
import ClusterAPI
import Diagnosis
import FoundationEssentials
import Protocol
import Transport
import Units

/// A node's own connections to the servers. They need no leader.
public protocol ServerCalling: NodeAPI {
    /// The addresses of the servers, without this node's own.
    var otherServers: [String] { get }
    /// Why this node knows that it is out of the cluster, as a copy or after a restore. Nil if it is not.
    var exclusion: Finding? { get }

    func call(_ request: PeerRequest, at address: String, timeout: Nanoseconds) async throws(TransportError)
        -> PeerResponse
}

/// What the doctor needs of the server in this process.
public protocol ExaminedServer: ServerCalling, ServerAPI {
    /// The status without the version, the times, and the history of leaders.
    var raftServerStatus: ServerStatus { get }
    /// Nil while there is no leader. It is cheap enough for each second.
    var leaderInTerm: (name: String, term: UInt64)? { get }
    /// The client agents that have renewed their lease here in the last seconds.
    var leasedAgents: [String] { get }
    /// The hosts of the copies of nodes that this server has refused.
    var copyHosts: [String] { get }

    func connection(to address: String) throws(TransportError) -> PeerConnection
    /// When the server with this UUID last made a call to this one. Messages of Raft don't count.
    func lastCall(from id: String) -> Instant?
}

/// The requests between nodes, below `NodePath.doctor`.
public enum DoctorQuestions {
    /// The parameter that asks for an examination.
    public static let examine: String = "examine"

    /// The request for a `ServerAnswer` with only the status.
    static var standing: PeerRequest { self.request("GET", NodePath.doctor.description) }

    /// The request for a whole `ServerAnswer`.
    static func examination(token: String) -> PeerRequest {
        var request: PeerRequest = self.request("GET", "\(NodePath.doctor)?\(self.examine)")
        if !token.isEmpty { request.http.headers = [PeerHeader("X-Consul-Token", token)] }
        return request
    }

    static func telling(_ notice: AgentNotice) -> PeerRequest {
        var request: PeerRequest = self.request("PUT", NodePath.doctor.description)
        request.http.body = .init(notice.bytes)
        return request
    }

    /// Servers of all versions answer this at once.
    static var status: PeerRequest {
        var request: PeerRequest = .init()
        request.status = PeerStatus()
        return request
    }

    private static func request(_ method: String, _ target: String) -> PeerRequest {
        var request: PeerRequest = .init()
        request.http.method = method
        request.http.target = target
        return request
    }
}

extension CallFailure {
    init(_ error: TransportError, of caller: LocalIdentity) {
        self.init(error)
        guard case .refused(_, _, let code) = error else { return }
        self.refusal =
            switch code {
            case .beforeRecovery: .beforeRecovery
            case .shutOut: .shutOut(id: caller.nodeUUID)
            case .removed, .outlived, .mayReturn: .removed
            case .notJoined: .notJoined
            case .oldKey: .oldKey(role: caller.role.rawValue)
            case .other, .serverBeforeRecovery, .serverOldKey, .distrusted, .dates, .unable, .copy, .otherCluster: nil
            }
    }

    init(_ error: TransportError) {
        switch error {
        case .unreachable(_, let reason, let reached): self.init(reason, isClosed: reached == .machine)
        case .refused(_, let reason, let code):
            let mismatches: [RefusalCode: Mismatch] = [.serverOldKey: .oldKey, .dates: .dates, .distrusted: .distrust]
            self.init(reason, mismatch: mismatches[code])
        case .connectionLost(let reason, _): self.init(reason)
        case .timedOut, .cancelled: self.init("no response in time")
        case .invalidAddress, .invalidSetting, .unknownHost, .thisNode, .overloaded, .requestTooLarge, .shutDown, .tls,
            .bind, .joinRefused:
            self.init("\(error)")
        }
    }
}
