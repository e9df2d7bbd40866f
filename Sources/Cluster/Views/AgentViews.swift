import Logging
import NIOCore
import Protocol
import Registry
import Synchronization
import Units

/// The settings of an agent's views.
public struct ViewSettings: Sendable, Equatable {
    /// The maximum size of all views' rows in their encoded form. The least recently used views are removed first.
    public var bytesMax: ByteCount = .mebibytes(128)
    public var viewsMax = 4096
    /// A view is removed if nobody has used it for this long.
    public var idleTime = Nanoseconds.seconds(600)
    /// How long a server may hold a request while nothing changes.
    public var wait = Nanoseconds.seconds(30)
    /// How long to wait for the first rows.
    public var firstTime = Nanoseconds.seconds(2)
    /// How long the agent remembers that a topic can't be followed.
    public var refusalTime = Nanoseconds.seconds(60)

    public init() {}
}

/// A state that contains at least the rows of one topic.
public struct TopicView: Sendable {
    /// On a client agent, `lastContact` is the time since it last heard from a server, plus the time since that server
    /// last heard from a leader.
    public var view: ReadView
    /// True if the state was already here, so that no server had to be asked.
    public var wasThere: Bool
    /// The time since a client agent's server last confirmed these rows. Zero on a server. It grows while no server can
    /// be reached, but not while the servers have no leader.
    public var unconfirmed: Nanoseconds

    public init(view: ReadView, wasThere: Bool, unconfirmed: Nanoseconds = .zero) {
        self.view = view
        self.wasThere = wasThere
        self.unconfirmed = unconfirmed
    }
}

/// An agent's views, one for each requested topic. The server sends differences whenever something changes. The views
/// answer without a server, too, and say how old they are.
package final class AgentViews: Sendable {
    /// Asks the current server. Throws `noServers` if there is none.
    package typealias Ask = @Sendable (PeerRequest, Nanoseconds) async throws(ClusterError) -> PeerResponse

    private let settings: ViewSettings
    private let group: any EventLoopGroup
    private let logger: Logger
    private let state = Mutex(State())

    private struct State {
        var views: [ViewTopic: AgentView] = [:]
        var ask: Ask?
        /// When the current server last renewed the lease. The connection certainly existed at that time.
        var heardAt = Instant.start
        var isStopping = false
    }

    package init(_ settings: ViewSettings, group: any EventLoopGroup, logger: Logger) {
        self.settings = settings
        self.group = group
        self.logger = logger
    }

    package func start(_ ask: @escaping Ask) { self.state.withLock { $0.ask = ask } }

    package func stop() {
        let views = self.state.withLock { state in
            state.isStopping = true
            defer { state.views = [:] }
            return Array(state.views.values)
        }
        for view in views { view.close() }
    }

    /// Called when the server has renewed the lease.
    package func heard(at now: Instant) { self.state.withLock { $0.heardAt = now } }

    /// Called when another server is in use. Cancels the running requests, and the views repeat them at the new server.
    package func serverChanged() {
        let views = self.state.withLock { Array($0.views.values) }
        for view in views { view.serverChanged() }
    }

    /// The number of views, and the size of their rows in bytes.
    package var size: (views: Int, bytes: Int) {
        let views = self.state.withLock { Array($0.views.values) }
        return (views.count, views.reduce(0) { $0 + $1.bytes })
    }

    // MARK: - Reading

    /// The topic's newest state. The first request for a topic waits for the rows. It throws if they don't arrive soon,
    /// and at once if the topic can't be followed.
    package func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        let began = SystemClock.now()
        let (view, isNew) = try self.find(topic, now: began)
        if var found = try self.look(at: view, now: began) {
            found.wasThere = !isNew
            return found
        }
        let deadline = began + min(timeout, self.settings.firstTime)
        while true {
            let left = deadline.since(SystemClock.now())
            if left == .zero { throw view.content.withLock { $0.failure } }
            guard await view.wait(after: .zero, timeout: left) else { throw .overloaded(leaderOnly: false) }
            if Task.isCancelled { throw .shuttingDown }
            if var found = try self.look(at: view, now: SystemClock.now()) {
                found.wasThere = false
                return found
            }
            // After a refusal, waiting callers are woken at once, but there may be no rows for a while. The pause
            // prevents a busy loop.
            try? await Task.sleep(nanoseconds: 20_000_000)
        }
    }

    /// Returns when the topic's state differs from the one with the applied index `index`, or when the time is over.
    package func waitForChange(
        of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        let view = try self.find(topic, now: SystemClock.now()).view
        guard await view.wait(after: index, timeout: timeout) else { throw .overloaded(leaderOnly: false) }
    }

    /// Nil as long as there are no rows.
    private func look(at view: AgentView, now: Instant) throws(ClusterError) -> TopicView? {
        let heardAt = self.state.withLock { $0.heardAt }
        let found: Result<TopicView?, ClusterError> = view.content.withLock { content in
            content.lastUse = now
            if let refusal = content.refusal, refusal.until > now { return .failure(refusal.error) }
            guard let shown = content.shown else { return .success(nil) }
            // While a request is running, the server would have reported any change.
            let asOf = content.asking == nil ? content.confirmedAt : max(content.confirmedAt, heardAt)
            let age = now.since(asOf)
            let isHeard = age < .seconds(5)
            // A server renews a lease only if it has heard from a leader within 3 s.
            let isRenewed: Bool = heardAt > content.confirmedAt
            let hasLeader: Bool = content.knownLeader || isRenewed
            let contact: Nanoseconds = isRenewed ? min(content.serverContact, .seconds(3)) : content.serverContact
            let state = ReadView(
                shown, lastContact: age + (isHeard ? contact : .zero),
                knownLeader: isHeard && hasLeader)
            return .success(TopicView(view: state, wasThere: true, unconfirmed: age))
        }
        return try found.get()
    }

    private func find(_ topic: ViewTopic, now: Instant) throws(ClusterError) -> (view: AgentView, isNew: Bool) {
        let (view, isNew, isStopping) = self.state.withLock { state in
            if let known = state.views[topic] { return (known, false, state.isStopping) }
            let view = AgentView(topic, on: self.group.next(), now: now)
            if !state.isStopping { state.views[topic] = view }
            return (view, true, state.isStopping)
        }
        if isStopping { throw .shuttingDown }
        if isNew {
            let task = Task { await self.follow(view) }
            view.content.withLock { $0.task = task }
            self.makeRoom()
        }
        return (view, isNew)
    }

    // MARK: - Following

    private func follow(_ view: AgentView) async {
        var failures: UInt64 = 0
        while !Task.isCancelled {
            // The view may have been removed, perhaps even before it knew its task.
            guard self.state.withLock({ $0.views[view.topic] === view }) else { return }
            if self.giveUpIfIdle(view) { return }
            guard let ask = self.state.withLock({ $0.ask }) else { return }
            let question = view.question(wait: self.settings.wait)
            let timeout = self.settings.wait + .seconds(10)
            let asking = Task { () -> Result<PeerResponse, ClusterError> in
                do throws(ClusterError) { return .success(try await ask(question, timeout)) } catch {
                    return .failure(error)
                }
            }
            view.content.withLock { $0.asking = asking }
            let result = await withTaskCancellationHandler {
                await asking.value
            } onCancel: {
                asking.cancel()
            }
            let heardAt = self.state.withLock { $0.heardAt }
            view.content.withLock { content in
                content.asking = nil
                // Until the last lease renewal, the server would have reported any change.
                content.confirmedAt = max(content.confirmedAt, heardAt)
            }
            if self.take(result, of: view) {
                failures = 0
            } else {
                // Without this pause, the server would build a view that is too large, and refuse it, for every request.
                while !Task.isCancelled, let until = view.content.withLock({ $0.refusal?.until }),
                    until > SystemClock.now()
                {
                    try? await Task.sleep(nanoseconds: min(until.since(SystemClock.now()), .seconds(1)).rawValue)
                }
                failures += 1
                // The pause grows from 50 ms to 1 s.
                try? await Task.sleep(nanoseconds: min(failures * 50, 1000) * 1_000_000)
            }
        }
    }

    /// Returns false if the next request has to wait a little.
    private func take(_ result: Result<PeerResponse, ClusterError>, of view: AgentView) -> Bool {
        let now = SystemClock.now()
        switch result {
        case .failure(let error):
            view.content.withLock { $0.failure = if case .notAccepted = error { error } else { .noServers } }
            return false
        case .success(let response):
            if !response.error.isEmpty {
                if response.errorCode == 400, view.askForSubstitute() { return true }
                self.take(failed: response, of: view, now)
                return false
            }
            guard case .view(let answer) = response.kind else {
                self.refuse(view, .refused(status: 500, text: "the server's answer can't be read"), now)
                return false
            }
            if view.take(answer, now: now) == .mismatch {
                let mismatches = view.content.withLock { $0.mismatches }
                if mismatches < 2 { return true }
                self.refuse(view, .refused(status: 500, text: "the rows from the server don't match its checksum"), now)
                return false
            }
            if !answer.difference.isEmpty { self.makeRoom() }
            return true
        }
    }

    private func take(failed response: PeerResponse, of view: AgentView, _ now: Instant) {
        let failure: ClusterError
        switch RefusalWire.reason(of: response) {
        case .invalid(let text), .forbidden(let text):
            return self.refuse(view, .refused(status: max(400, Int(response.errorCode)), text: text), now)
        // A server that has no leader, is behind or is about to stop may answer soon, or another server will.
        case .overloaded: failure = .overloaded(leaderOnly: false)
        case .notLeader: failure = .noLeader
        default: failure = .outcomeUnknown(response.error)
        }
        view.content.withLock { $0.failure = failure }
    }

    private func refuse(_ view: AgentView, _ error: ClusterError, _ now: Instant) {
        let isNew = view.content.withLock { content in
            let isNew = content.refusal?.error != error
            content.refusal = (error, now + self.settings.refusalTime)
            content.failure = error
            content.shown = nil
            content.rows = PartialRegistry()
            content.digest = []
            return isNew
        }
        if isNew {
            // With access control, servers answer all reads of keys themselves.
            let isNormal = if case .keys = view.topic { true } else { false }
            self.logger.log(
                level: isNormal ? .debug : .warning,
                "a server refuses to send a view: reads go to the servers, and proxies that need it get no changes",
                metadata: ["view": "\(view.topic.text)", "reason": "\(error)"])
        }
        // Callers that wait for the first rows get the refusal at once.
        view.wakeAll()
    }

    private func giveUpIfIdle(_ view: AgentView) -> Bool {
        let now = SystemClock.now()
        let isIdle = self.state.withLock { state in
            guard now.since(view.content.withLock({ $0.lastUse })) > self.settings.idleTime else { return false }
            state.views[view.topic] = nil
            return true
        }
        if isIdle { view.close() }
        return isIdle
    }

    /// Removes the least recently used views until the rest is within the limits. The most recently used one stays,
    /// whatever its size. Otherwise each use would request it again.
    private func makeRoom() {
        let dropped = self.state.withLock { state -> [AgentView] in
            var bytes = state.views.values.reduce(0) { $0 + $1.bytes }
            var dropped: [AgentView] = []
            guard bytes > self.settings.bytesMax.rawValue || state.views.count > self.settings.viewsMax else {
                return []
            }
            let byUse = state.views.values.map { ($0, $0.content.withLock { $0.lastUse }) }.sorted { $0.1 < $1.1 }
            for (view, _) in byUse.dropLast() {
                if bytes <= self.settings.bytesMax.rawValue, state.views.count <= self.settings.viewsMax { break }
                state.views[view.topic] = nil
                bytes -= view.bytes
                dropped.append(view)
            }
            return dropped
        }
        for view in dropped { view.close() }
    }
}
