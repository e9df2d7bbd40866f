import APIAnswers
import JSON
import NIOCore
import Synchronization

/// The open connections of a proxy, limited in number, each with its source. When the rules change, exactly the
/// connections that they deny are closed.
final class OpenConnections: Sendable {
    private struct Connection {
        var channel: any Channel
        /// The service in the client's certificate; "" for local connections. Nil until the connection is admitted.
        var source: String?
    }

    private struct State {
        var open: [ObjectIdentifier: Connection] = [:]
        /// Nil until the agent has sent the rules. Nobody may connect until then.
        var allows: (@Sendable (_ source: String) -> Bool)?
    }

    private let state = Mutex(State())
    private let limit: Int

    init(limit: Int) { self.limit = limit }

    /// Returns false when there are too many connections. The caller must then close the channel.
    func add(_ channel: any Channel) -> Bool {
        let id = ObjectIdentifier(channel)
        let isTaken = self.state.withLock { state in
            guard state.open.count < self.limit else { return false }
            state.open[id] = Connection(channel: channel)
            return true
        }
        if isTaken {
            // The channel exists at least as long as the callbacks of its future, so no other channel can have the same
            // id before.
            channel.closeFuture.whenComplete { _ in self.state.withLock { $0.open[id] = nil } }
        }
        return isTaken
    }

    /// True when a service may keep this connection. Rules and connection are checked under the same lock, so a change
    /// of the rules can't miss the connection.
    func admit(_ channel: any Channel, from source: String) -> Bool {
        self.state.withLock { state in
            guard state.allows?(source) == true else { return false }
            state.open[ObjectIdentifier(channel)]?.source = source
            return true
        }
    }

    /// - Returns: the number of connections that the change has closed.
    @discardableResult
    func enforce(_ rules: ConnectionRules) -> Int {
        let sources: [String: Bool] = rules.Sources.dictionary
        return self.allow { sources[$0] ?? rules.Others }
    }

    /// Like `enforce`, with a decision for each source.
    @discardableResult
    func allow(_ allows: @escaping @Sendable (String) -> Bool) -> Int {
        let denied = self.state.withLock { state in
            state.allows = allows
            return state.open.values.filter { $0.source.map { !allows($0) } ?? false }.map(\.channel)
        }
        for channel in denied { channel.close(promise: nil) }
        return denied.count
    }

    var hasRules: Bool { self.state.withLock { $0.allows != nil } }
    var count: Int { self.state.withLock { $0.open.count } }

    func closeAll() {
        for connection in self.state.withLock({ Array($0.open.values) }) { connection.channel.close(promise: nil) }
    }
}
