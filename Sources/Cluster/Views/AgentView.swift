import NIOCore
import Protocol
import Registry
import Synchronization
import Units

/// The rows of one topic on an agent, as last received from its server.
final class AgentView: Sendable {
    let topic: ViewTopic
    /// Wakes everyone who waits for a new state.
    private let hub: WatchHub
    let content: Mutex<Content>

    struct Content {
        /// The topic in requests: the topic itself, or its substitute if the server does not know it.
        var asked: ViewTopic
        var rows = PartialRegistry()
        /// `rows` in the shareable form that readers get.
        var shown: SharedRegistry?
        /// The digest of `rows`. If it is empty, the agent requests all rows.
        var digest: [UInt8] = []
        var index: UInt64 = 0
        /// When the server last confirmed that this is the topic's state, and for how long the server had not heard
        /// from a leader at that time.
        var confirmedAt = Instant.start
        var serverContact = Nanoseconds.zero
        var knownLeader = false
        var lastUse: Instant
        /// How many differences in a row did not lead to the server's state.
        var mismatches = 0
        /// Why the topic can't be followed, and until when the agent does not try again.
        var refusal: (error: ClusterError, until: Instant)?
        /// Why the last request brought no answer.
        var failure = ClusterError.noServers
        var task: Task<Void, Never>?
        /// The running request.
        var asking: Task<Result<PeerResponse, ClusterError>, Never>?
    }

    init(_ topic: ViewTopic, on loop: any EventLoop, now: Instant) {
        self.topic = topic
        self.hub = WatchHub(eventLoop: loop)
        self.content = Mutex(Content(asked: topic, lastUse: now))
    }

    var bytes: Int { self.content.withLock { $0.rows.bytes } }

    /// Returns true when a state after `index` has arrived or the time is over. Returns false if there are too many watches.
    func wait(after index: LogIndex, timeout: Nanoseconds) async -> Bool {
        await self.hub.wait(for: [], after: index, timeout: timeout)
    }

    /// The next request to the server.
    func question(wait: Nanoseconds) -> PeerRequest {
        self.content.withLock { content in
            var request = PeerRequest()
            request.view.kind = content.asked.kind
            request.view.key = .init(content.asked.key)
            request.view.digest = .init(content.digest)
            request.view.index = content.digest.isEmpty ? 0 : content.index
            request.view.applied = content.rows.registry.appliedIndex.rawValue
            request.view.waitMs = UInt32(clamping: wait.rawValue / 1_000_000)
            return request
        }
    }

    enum Outcome: Equatable {
        case taken
        /// The agent has to request all rows.
        case mismatch
    }

    /// Takes the server's answer.
    func take(_ answer: PeerViewAnswer, now: Instant) -> Outcome {
        let index: LogIndex? = self.content.withLock { content in
            content.confirmedAt = now
            content.serverContact = Nanoseconds(answer.lastContactNs)
            content.knownLeader = answer.knownLeader
            if answer.difference.isEmpty { return content.rows.registry.appliedIndex }
            var rows = content.rows
            guard (try? rows.take(Array(answer.difference))) != nil, rows.digest == Array(answer.digest) else {
                content.digest = []
                content.mismatches += 1
                return nil
            }
            content.mismatches = 0
            content.refusal = nil
            content.rows = rows
            content.shown = SharedRegistry(rows.registry)
            content.digest = Array(answer.digest)
            content.index = answer.index
            return rows.registry.appliedIndex
        }
        guard let index else { return .mismatch }
        if !answer.difference.isEmpty { self.hub.publish([], at: index, everything: true) }
        return .taken
    }

    /// Called when the server does not know the topic. Returns false if there is no substitute.
    func askForSubstitute() -> Bool {
        self.content.withLock { content in
            guard content.asked == self.topic, let substitute = self.topic.olderSubstitute else { return false }
            content.asked = substitute
            return true
        }
    }

    /// Called when another server is in use. It may know or permit the topic, so the request is repeated there.
    func serverChanged() {
        let asking = self.content.withLock { content in
            content.asked = self.topic
            content.refusal?.until = .start
            return content.asking
        }
        asking?.cancel()
    }

    /// Wakes everyone who waits, so that they look again.
    func wakeAll() {
        let index = self.content.withLock { $0.rows.registry.appliedIndex }
        self.hub.publish([], at: index.next, everything: true)
    }

    /// Stops following the topic.
    func close() {
        let (task, asking) = self.content.withLock { ($0.task, $0.asking) }
        task?.cancel()
        asking?.cancel()
        self.wakeAll()
    }
}

extension ViewTopic {
    /// For people.
    public var text: String {
        switch self {
        case .service(let name): "the instances of \(String(decoding: name.bytes.prefix(256), as: UTF8.self))"
        case .node(let name): "the node \(String(decoding: name.bytes.prefix(256), as: UTF8.self))"
        case .nodes: "the list of nodes"
        case .services: "the list of all instances"
        case .checks: "the list of checks"
        case .keys: "a list of keys"
        case .documents(let kinds): kinds.count == 1 ? "the \(kinds[0]) entries" : "the config entries of the mesh"
        case .meshNames: "the names of the services in the mesh"
        }
    }
}
