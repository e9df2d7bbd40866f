import ClusterAPI
import Logging
import NIOCore
import NodeParts
import Protocol
import Registry
import Synchronization
import Units
import Views

/// The shell around `KnownViews`: it has the clock, sends the questions, and lets readers wait.
public final class AgentViews: FollowedViews {
    /// Asks the current server. Throws `noServers` if there is none.
    public typealias Ask = @Sendable (PeerRequest, Nanoseconds) async throws(ClusterError) -> PeerResponse

    private struct State {
        var known: KnownViews
        var ask: Ask?
        var noteRights: (@Sendable (UInt64) -> Void)?
        var questions: [UInt64: Task<Void, Never>] = [:]
        var saveTimer: Task<Void, Never>?
        /// Counts the changes of all views. It stands for the index in `hub`.
        var changes: LogIndex = .zero
        var isStopping: Bool = false
    }

    private let settings: ViewSettings
    private let logger: Logger
    private let hub: WatchHub
    private let state: Mutex<State>
    private let saveNotice: AsyncStream<Void>.Continuation
    /// This stream has an element when the result of `save` must be written. It ends with `stop`.
    public let saves: AsyncStream<Void>

    public init(_ settings: ViewSettings, saved: SavedViews? = nil, group: any EventLoopGroup, logger: Logger) {
        self.settings = settings
        self.logger = logger
        self.hub = WatchHub(eventLoop: group.next())
        let known: KnownViews? = saved.map { KnownViews(settings, restoring: $0, at: SystemClock.now()) }
        self.state = Mutex(State(known: known ?? KnownViews(settings)))
        (self.saves, self.saveNotice) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    }

    /// Call it before `start`. Readers that wait already look again.
    public func restore(_ saved: SavedViews) {
        self.state.withLock { state in
            state.known = KnownViews(self.settings, restoring: saved, at: SystemClock.now())
            state.changes = state.changes.next
            self.hub.publish([], at: state.changes, everything: true)
        }
    }

    public func start(_ ask: @escaping Ask) { self.state.withLock { $0.ask = ask } }

    /// `observer` gets each `KnownViews.Directive.rightsChanged`. It must not use these views.
    func observeRights(_ observer: @escaping @Sendable (UInt64) -> Void) {
        self.state.withLock { $0.noteRights = observer }
    }

    public func stop() {
        self.state.withLock { state in
            state.isStopping = true
            if state.known.hasUnsaved { self.saveNotice.yield() }
            for task in state.questions.values { task.cancel() }
            state.saveTimer?.cancel()
            state.changes = state.changes.next
            self.hub.publish([], at: state.changes, everything: true)
        }
        self.saveNotice.finish()
    }

    public func handle(_ event: LinkEvent) {
        self.change { $0.handle(event, at: $1) }
        guard case .renewed = event else { return }
        self.state.withLock { $0.questions.releaseSpareRoom() }
        self.hub.releaseSpareRoom()
    }

    public func save() -> SavedViews { self.change { $0.save(at: $1) }.value }

    /// The number of views, and the size of their rows in bytes.
    public var size: (views: Int, bytes: Int) { self.state.withLock { $0.known.size } }
    public var greatestAge: Nanoseconds? { self.change { $0.greatestAge(at: $1) }.value }

    var shownIndex: LogIndex { self.state.withLock { $0.known.shownIndex } }

    /// The topic's newest state. The first request for a topic waits for the rows. It throws if they don't arrive soon,
    /// and at once if the topic can't be followed or the servers are away.
    public func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        var left: Nanoseconds = min(timeout, self.settings.firstTime)
        var deadline: Instant?
        while true {
            let (finding, changes): (KnownViews.Finding, LogIndex?) = self.change {
                $0.look(at: topic, canWait: left > .zero, at: $1)
            }
            guard let changes else { throw .shuttingDown }
            switch finding {
            case .found(var found):
                found.wasThere = deadline == nil
                return found
            case .failed(let error): throw error
            case .pending: break
            }
            let end: Instant = deadline ?? SystemClock.now() + left
            try await self.wait(for: topic, after: changes, timeout: left)
            if Task.isCancelled { throw .shuttingDown }
            (deadline, left) = (end, end.since(SystemClock.now()))
        }
    }

    public func hasSpareRoom(for topic: ViewTopic) -> Bool { self.state.withLock { $0.known.hasSpareRoom(for: topic) } }

    func hasRoomToWatch(_ topic: ViewTopic) -> Bool { self.state.withLock { $0.known.hasRoomToWatch(topic) } }

    /// Nil unless the first look of `view(of:timeout:)` would find the state.
    public func readyView(of topic: ViewTopic) -> TopicView? {
        guard case (.found(let found), _?) = self.change({ $0.look(at: topic, canWait: true, at: $1) }) else {
            return nil
        }
        return found
    }

    /// Returns when the topic's state differs from the one with the applied index `index`, or when the time is over.
    public func waitForChange(
        of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        let (isUnchanged, changes): (Bool, LogIndex?) = self.change { $0.isUnchanged(topic, since: index, at: $1) }
        guard let changes else { throw .shuttingDown }
        if isUnchanged { try await self.wait(for: topic, after: changes, timeout: timeout) }
    }

    /// See `NodeAPI.confirmView(of:)`.
    func confirm(_ topic: ViewTopic) async {
        guard case (let time, let changes?) = self.change({ $0.confirm(topic, at: $1) }), time > .zero else { return }
        // The reader finds out whether the wait has helped.
        try? await self.wait(for: topic, after: changes, timeout: time)
    }

    private func wait(for topic: ViewTopic, after changes: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {
        self.state.withLock { $0.known.beginWait(for: topic) }
        defer { self.state.withLock { $0.known.endWait(for: topic) } }
        let watch: WatchKey = .init(table: .kv, key: Self.key(of: topic))
        guard await self.hub.wait(for: [watch], after: changes, timeout: timeout) else {
            throw .overloaded(leaderOnly: false)
        }
    }

    private static func key(of topic: ViewTopic) -> ByteKey { ByteKey([UInt8(topic.kind)] + topic.key) }

    /// Calls the value and follows its directives.
    /// - Returns: the result, and the number of changes so far; nil after `stop`.
    @discardableResult
    private func change<Value: Sendable>(
        _ body: (inout KnownViews, Instant) -> Value
    ) -> (value: Value, changes: LogIndex?) {
        self.state.withLock { state in
            let value: Value = body(&state.known, SystemClock.now())
            for directive in state.known.takeDirectives() where !state.isStopping { self.obey(directive, &state) }
            return (value, state.isStopping ? nil : state.changes)
        }
    }

    private func obey(_ directive: KnownViews.Directive, _ state: inout State) {
        switch directive {
        case .ask(let question):
            // The task of a reader must not pass on its priority or its values.
            if let ask = state.ask {
                state.questions[question.number] = Task.detached { await self.send(question, ask) }
            }
        case .cancel(let number): state.questions.removeValue(forKey: number)?.cancel()
        case .changed(let topic):
            state.changes = state.changes.next
            self.hub.publish([Touch(table: .kv, key: Self.key(of: topic))], at: state.changes, everything: false)
        case .rightsChanged(let index): state.noteRights?(index)
        case .refused(let topic, let error):
            // With access control, servers answer all reads of keys themselves.
            var isUsual: Bool = topic.isOfKeys || error.isNoPath
            if topic == .preparedQueries, case .refused(.denied, _) = error { isUsual = true }
            self.logger.log(
                level: isUsual ? .debug : .warning,
                "a server refuses to send a view: reads go to the servers, and proxies that need it get no changes",
                metadata: ["view": "\(topic.text)", "reason": "\(error)"])
        case .save(let time):
            state.saveTimer?.cancel()
            state.saveTimer = Task.detached { [notice = self.saveNotice] in
                if (try? await Task.sleep(nanoseconds: time.rawValue)) != nil { notice.yield() }
            }
        }
    }

    private func send(_ question: ViewQuestion, _ ask: Ask) async {
        if question.pause > .zero { try? await Task.sleep(nanoseconds: question.pause.rawValue) }
        if Task.isCancelled { return }
        let result: Result<PeerResponse, ClusterError>
        do throws(ClusterError) {
            result = .success(try await ask(question.request, question.timeout))
        } catch {
            result = .failure(error)
        }
        let reply: ViewQuestion.Reply = question.read(result)
        self.state.withLock { $0.questions[question.number] = nil }
        self.change { $0.answered(question, reply, at: $1) }
    }
}
