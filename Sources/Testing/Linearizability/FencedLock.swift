/// A lock on one key, held by a session. Consul's LockIndex is the fencing token: it increases by one each time a free
/// lock is acquired. So the guarded resource can reject writes with an old token.
public struct FencedLock: SequentialModel {
    public enum Input: Sendable, Hashable {
        case acquire(session: String)
        case release(session: String)
        /// The session has ended, because it was destroyed or has expired. If it held the lock, the lock becomes free,
        /// with a delay before it can be acquired again.
        case invalidate(session: String)
        /// Reads the holder of the lock and the LockIndex.
        case inspect
        /// A write that the guarded resource accepts only from the holder with this token.
        case fencedWrite(session: String, lockIndex: UInt64)
    }
    public enum Output: Sendable, Hashable {
        /// `token` is the LockIndex of an acquisition, if known.
        case done(Bool, token: UInt64? = nil)
        case holder(session: String?, lockIndex: UInt64)
    }
    public struct State: Hashable, Sendable {
        var holder: String?
        var lockIndex: UInt64 = 0
        /// The last holder's session has ended. Consul's lock delay may refuse an acquisition although the lock is free.
        var mayBeDelayed = false
        /// The sessions that have ended, sorted. They can't acquire locks any more.
        var ended: [String] = []
    }

    public init() {}

    public var initial: State { State() }

    public func step(_ state: State, _ input: Input, _ output: Output?) -> State? {
        switch (input, output) {
        case (.acquire(let session), .done(true, let token)):
            guard let next = self.acquired(state, session), token == nil || next.lockIndex == token else { return nil }
            return next
        case (.acquire(let session), nil): return self.acquired(state, session)
        case (.acquire(let session), .done(false, _)):
            if state.ended.contains(session) { return state }
            if let holder = state.holder { return holder == session ? nil : state }
            return state.mayBeDelayed ? state : nil
        case (.release(let session), .done(true, _)), (.release(let session), nil):
            guard state.holder == session else { return nil }
            var next = state
            next.holder = nil
            next.mayBeDelayed = false
            return next
        case (.release(let session), .done(false, _)): return state.holder == session ? nil : state
        case (.invalidate(let session), .done(true, _)), (.invalidate(let session), nil):
            return self.ended(state, session)
        case (.inspect, .holder(let session, let lockIndex)):
            return state.holder == session && state.lockIndex == lockIndex ? state : nil
        case (.fencedWrite(let session, let lockIndex), .done(let accepted, _)):
            return accepted == (state.holder == session && state.lockIndex == lockIndex) ? state : nil
        case (.fencedWrite, nil): return state
        case (.acquire, .holder), (.release, .holder), (.fencedWrite, .holder): return nil
        case (.invalidate, .done(false, _)), (.invalidate, .holder), (.inspect, _): return nil
        }
    }

    /// LockIndex only rises. So operations with a known LockIndex must be in ascending order of it.
    public func rank(_ operation: HistoryOperation<Input, Output>) -> UInt64? {
        switch (operation.input, operation.output) {
        case (.inspect, .holder(_, let lockIndex)): lockIndex
        case (.acquire, .done(true, let token)): token
        case (.fencedWrite(_, let lockIndex), .done(true, _)): lockIndex
        default: nil
        }
    }

    public func mayReach(_ rank: UInt64, from state: State) -> Bool { state.lockIndex <= rank }

    private func acquired(_ state: State, _ session: String) -> State? {
        if state.holder == session { return state }
        guard state.holder == nil, !state.ended.contains(session) else { return nil }
        var next = state
        next.holder = session
        next.lockIndex += 1
        next.mayBeDelayed = false
        return next
    }

    private func ended(_ state: State, _ session: String) -> State {
        if state.ended.contains(session) { return state }
        var next = state
        let place = next.ended.partitioningIndex { !$0.utf8.lexicographicallyPrecedes(session.utf8) }
        next.ended.insert(session, at: place)
        if state.holder == session {
            next.holder = nil
            next.mayBeDelayed = true
        }
        return next
    }
}
