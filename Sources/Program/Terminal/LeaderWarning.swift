import APIClient
import Synchronization
import Units

/// Tells the user that an answer was made without a leader. Its rows may look healthy, because nothing can change them.
public enum LeaderWarning {
    private static let isShown: Atomic<Bool> = Atomic(false)

    /// Nil if the answer had a leader, or says nothing about one.
    /// - Parameter headers: with names in lower case.
    public static func text(status: Int, headers: [String: String]) -> String? {
        guard headers["x-consul-knownleader"] == "false" else { return nil }
        let milliseconds: UInt32 = .init(clamping: headers["x-consul-lastcontact"].flatMap { UInt64($0) } ?? 0)
        // Refusals have these headers, too, but no age.
        guard status == 200 || milliseconds > 0 else { return nil }
        let age: String = GoDuration.format(.seconds(max(1, UInt64(milliseconds) / 1000)))
        return "Warning: The cluster has no leader, or this agent reaches none. This response is \(age) old.\n"
            + "On a server, \(Invocation.programName) operator raft list-peers shows which servers are missing."
    }

    /// Prints it once in a command, to standard error.
    public static func show(for response: AgentReply) {
        guard let text = self.text(status: response.status, headers: response.headers),
            !self.isShown.exchange(true, ordering: .relaxed)
        else { return }
        Output.error(text)
    }
}
