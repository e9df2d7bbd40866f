import AccessPolicy
import ClusterAPI
import Protocol
import Synchronization
import Units

/// The access mode of the servers, as a client agent knows it. The servers decide, whatever the agent's own file says. That
/// file can only add to it: with `acl.enabled`, the agent never assumes that the cluster is open.
public final class ServersAccessMode: Sendable {
    private struct State {
        /// Nil until a server has said it for the first time.
        var mode: AccessMode?
        /// False if the mode is from before the start, or from before a time without servers.
        var isCurrent = false
    }

    private let own: AccessMode
    private let state: Mutex<State>
    private let hasServer: @Sendable () -> Bool
    private let changed: @Sendable (AccessMode) async -> Void

    /// - Parameters:
    ///   - own: what the agent's configuration says.
    ///   - stored: what `changed` got last, before the start.
    ///   - hasServer: returns whether a server is in use now.
    public init(
        own: AccessMode, stored: AccessMode?, hasServer: @escaping @Sendable () -> Bool,
        changed: @escaping @Sendable (AccessMode) async -> Void
    ) {
        self.own = own
        self.state = Mutex(State(mode: stored))
        self.hasServer = hasServer
        self.changed = changed
    }

    /// What the servers have said last. Before that, what the configuration says.
    var mode: AccessMode { self.state.withLock { $0.mode } ?? self.own }

    /// True if everybody may do everything, and no server needs to be asked. Servers that were away may have come back with
    /// access control. So they are asked about each token until they have said their mode again.
    var isOpen: Bool {
        guard self.own == .off else { return false }
        let state = self.state.withLock { $0 }
        return state.mode == .off && (state.isCurrent || !self.hasServer())
    }

    /// While a server is being asked for the first time, the cluster counts as closed.
    var isEnabled: Bool { self.own != .off || self.state.withLock { $0.mode }.map { $0 != .off } ?? self.hasServer() }

    var awaitsFirstServer: Bool { self.own == .off && self.state.withLock { $0.mode == nil } && !self.hasServer() }

    /// Another server may have another mode, so it must say it at once.
    func noteNewServer() { self.state.withLock { $0.isCurrent = false } }

    /// Sends `CallerQuestions.change`, and learns the mode from the answer.
    /// - Returns: the answer, and whether the mode has changed.
    func follow(
        _ question: PeerHTTPRequest, by forwarder: any RequestForwarder, timeout: Nanoseconds
    ) async throws(ClusterError) -> (answer: PeerHTTPResponse, hasChanged: Bool) {
        let before = self.state.withLock { $0 }
        var question = question
        question.target +=
            "&\(AccessMode.parameter)=\(before.mode.flatMap { before.isCurrent ? $0.rawValue : nil } ?? "")"
        let answer: PeerHTTPResponse
        let mode: AccessMode
        do throws(ClusterError) {
            answer = try await forwarder.forward(question, timeout: timeout)
            let said: String = answer.headers.first { $0.name == AccessMode.header }?.value ?? ""
            guard let known = AccessMode(rawValue: said) else {
                throw .refused(.failed, "the server has not said its access mode")
            }
            mode = known
        } catch {
            // The wait begins again for each new token. Only an open cluster must then say its mode once more.
            if !Task.isCancelled || before.mode == .off { self.state.withLock { $0.isCurrent = false } }
            throw error
        }
        self.state.withLock { $0 = State(mode: mode, isCurrent: true) }
        // Each new token cancels this request, and the change is reported only once.
        if mode != before.mode { await Task { await self.changed(mode) }.value }
        return (answer, mode != before.mode)
    }
}
