import ClusterAPI
import Protocol
import Raft
import Transport
import Units

/// Encodes the result of a forwarded write: either the write's result, or a reason that tells the requester whether to retry.
public enum RefusalWire {
    // The values of `Response.error_code`, which are below the HTTP statuses.
    private static let notLeader: FailureKind = .init(status: 1)
    private static let overloaded: FailureKind = .init(status: 2)
    private static let diskFull: FailureKind = .init(status: 3)
    private static let timedOut: FailureKind = .init(status: 4)
    private static let invalid: FailureKind = .init(status: 5)
    private static let other: FailureKind = .init(status: 6)
    private static let restoring: FailureKind = .init(status: 7)

    public static func response(to outcome: ProposeOutcome) -> PeerResponse {
        switch outcome {
        case .applied(let result):
            var response = PeerResponse()
            response.result = result
            return response
        case .refused(let reason, let mayApply): return Self.response(to: reason, mayApply: mayApply)
        }
    }

    public static func response(to reason: RefusalReason, mayApply: Bool) -> PeerResponse {
        let code: FailureKind
        var text = "\(reason)"
        switch reason {
        case .notLeader, .lostLeadership: code = Self.notLeader
        case .overloaded: code = Self.overloaded
        case .diskFull: code = Self.diskFull
        case .restoring: code = Self.restoring
        case .timedOut: code = Self.timedOut
        case .invalid(let why):
            code = Self.invalid
            text = why
        case .forbidden(let why):
            code = .denied
            text = why
        case .quarantined, .membershipChangeInProgress, .termNotCommitted: code = Self.other
        }
        return .failure(code, text, notProposed: !mayApply)
    }

    /// Encodes the error of a write that this server tried to execute for an agent.
    public static func response(to error: ClusterError) -> PeerResponse {
        switch error {
        case .noLeader, .noServers, .notAccepted, .shuttingDown, .notAServer:
            Self.response(to: .notLeader(nil), mayApply: false)
        case .unavailable: Self.response(to: .restoring, mayApply: false)
        case .outcomeUnknown: Self.response(to: .timedOut, mayApply: true)
        case .overloaded: Self.response(to: .overloaded, mayApply: false)
        case .diskFull(let text): .failure(Self.diskFull, text, notProposed: true)
        case .refused(.denied, let text): Self.response(to: .forbidden(text), mayApply: false)
        case .refused(_, let text): Self.response(to: .invalid(text), mayApply: false)
        }
    }

    public static func outcome(of response: PeerResponse) -> ProposeOutcome {
        if response.error.isEmpty {
            if case .result(let result) = response.kind { return .applied(result) }
            return .refused(.lostLeadership, mayApply: true)
        }
        return .refused(Self.reason(of: response), mayApply: !response.notProposed)
    }

    /// The error for a failure that is not tried again. The codes for writes are no statuses, so they count as `.invalid`.
    public static func refusal(_ response: PeerResponse) -> ClusterError {
        .refused(response.errorCode < 400 ? .invalid : response.failureKind, response.error)
    }

    public static func reason(of response: PeerResponse) -> RefusalReason {
        switch response.failureKind {
        case Self.notLeader: .notLeader(nil)
        case Self.overloaded, .tooMany: .overloaded
        case Self.diskFull: .diskFull
        case Self.restoring: .restoring
        case Self.timedOut: .timedOut
        case .denied: .forbidden(response.error)
        case Self.invalid: .invalid(response.error)
        default: (400..<429).contains(response.errorCode) ? .invalid(response.error) : .lostLeadership
        }
    }
}
