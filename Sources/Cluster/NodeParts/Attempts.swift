import ClusterAPI
import Protocol
import Raft
import Transport
import Units

/// Counts the attempts of a request and limits their time.
public struct Attempts: Sendable {
    /// How long a request is held while there is no leader (Consul's rpc_hold_timeout).
    public static let holdTime: Nanoseconds = .seconds(7)

    public let deadline: Instant
    private var holdUntil: Instant
    private let outlastsHold: Bool
    /// True if an earlier attempt may have reached the log.
    public private(set) var mayApply = false
    private var lastReason: RefusalReason = .notLeader(nil)
    private var pauses: UInt64 = 0

    public init(now: Instant, timeout: Nanoseconds) {
        self.deadline = now + timeout
        self.outlastsHold = timeout > Self.holdTime
        self.holdUntil = now + min(timeout, Self.holdTime)
    }

    /// Returns a result, or nil for another attempt.
    public mutating func judge(_ outcome: ProposeOutcome) throws(ClusterError) -> LogResult? {
        switch outcome {
        case .applied(let result): return result
        case .refused(let reason, let mayApply):
            self.lastReason = reason
            if mayApply { self.mayApply = true }
            switch reason {
            case .overloaded where !self.mayApply: throw .overloaded(leaderOnly: true)
            case .invalid(let text): throw .refused(.invalid, text)
            case .forbidden(let text): throw .refused(.denied, text)
            case .timedOut: throw .outcomeUnknown("the write was not confirmed in time")
            default: return nil
            }
        }
    }

    /// Call this when the server that had the request until now was lost. The time limit for finding another one then
    /// starts again. `mayApply` is true for a write.
    public mutating func wasLost(at now: Instant, mayApply: Bool) {
        if mayApply { self.mayApply = true }
        self.holdUntil = max(self.holdUntil, min(self.deadline, now + Self.holdTime))
    }

    /// Call this when a forwarded request has got no response. It returns if another attempt may follow.
    public mutating func judge(
        _ error: TransportError, retry: ForwardRetry, at now: Instant, text: @autoclosure () -> String
    ) throws(ClusterError) {
        switch error {
        case .cancelled(let wasSent):
            if wasSent, retry != .read { self.mayApply = true }
            throw self.interruption
        case .overloaded where !self.mayApply: throw .overloaded(leaderOnly: false)
        case .requestTooLarge: throw .refused(.tooLarge, "\(error)")
        case _ where error.surelyNotSent: return
        case _ where retry != .never: self.wasLost(at: now, mayApply: retry != .read)
        default: throw .outcomeUnknown(text())
        }
    }

    /// Returns false if the answer says only that the last attempt did nothing, while an earlier attempt of the same
    /// write may have been applied. Another attempt then gets the earlier one's result.
    public func isFinal(_ response: PeerResponse) -> Bool {
        guard self.mayApply else { return true }
        return response.error.isEmpty && !response.http.headers.contains { $0.name == ForwardedHeader.notPlaced }
    }

    /// True if a timeout at a server that still renews the lease shows only that it is busy. Without a leader, it would have said
    /// so after `holdTime`. A write that may have been applied is never reported as refused.
    public var timeoutMeansBusy: Bool { self.outlastsHold && !self.mayApply }

    /// The error if the node stops, or the task is cancelled. A client repeats what is refused, so that must not have been applied.
    public var interruption: ClusterError {
        self.mayApply ? .outcomeUnknown("this node stops, and the write could not be confirmed") : .shuttingDown
    }

    /// There is no attempt after this time.
    public var end: Instant { self.mayApply ? self.deadline : self.holdUntil }

    /// Waits a little before the next attempt. Throws when the time is over.
    public mutating func pause(
        at now: Instant, in surroundings: ClusterSurroundings = .process
    ) async throws(ClusterError) {
        if now >= self.end {
            if self.mayApply {
                throw .outcomeUnknown("leadership changed and the write could not be confirmed in time")
            }
            if self.lastReason == .diskFull { throw .diskFull("no space left on the servers' disks") }
            if self.lastReason == .restoring { throw .unavailable("a backup is being restored: try again after that") }
            throw .noLeader
        }
        self.pauses += 1
        do {
            try await surroundings.pause(.milliseconds(min(50, 5 * self.pauses)))
        } catch {
            throw self.interruption
        }
    }
}

public enum ProposeOutcome: Sendable {
    case applied(LogResult)
    /// `mayApply`: the write may be in the log. A retry must carry the same sequence number.
    case refused(RefusalReason, mayApply: Bool)

    /// The outcome of a proposal that was forwarded, and has got no response.
    public init(_ error: TransportError) {
        switch error {
        case .overloaded: self = .refused(.overloaded, mayApply: false)
        case .requestTooLarge: self = .refused(.invalid("\(error)"), mayApply: false)
        default: self = .refused(.lostLeadership, mayApply: !error.surelyNotSent)
        }
    }
}
