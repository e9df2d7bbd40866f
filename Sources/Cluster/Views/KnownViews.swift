import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// Keeps a client agent's views, one for each requested topic. It decides what a server is asked, how old each view is, and
/// which ones stay. This value has no clock and no network, so the simulator runs it, too.
public struct KnownViews: Sendable {
    public enum Directive: Sendable {
        /// Send this to the server in use, and call `answered`.
        case ask(ViewQuestion)
        /// The question with this number needs no answer.
        case cancel(UInt64)
        /// The callers that wait for this topic must look again.
        case changed(ViewTopic)
        /// Call `KnownCallers.noteChange(at:)` before any reader sees the new rows.
        case rightsChanged(at: UInt64)
        /// A refusal of the topic, for the log.
        case refused(ViewTopic, ClusterError)
        /// Call `save` after this time, instead of at a later time that was asked for.
        case save(after: Nanoseconds)
    }

    public enum Finding: Sendable {
        case found(TopicView)
        case failed(ClusterError)
        /// The rows may arrive soon.
        case pending
    }

    struct View {
        /// Orders the views.
        let number: UInt64
        let topic: ViewTopic
        var lastUse: Instant
        var shared: SharedRows = .init()
        var rows: PartialRegistry { self.shared.rows }
        /// `rows` in the form that readers share, and their age. Nil until there are rows.
        var shown: (state: SharedRegistry, age: ViewAge)?
        /// The digest of `rows`. If it is empty, the agent requests all rows.
        var digest: [UInt8] = []
        var index: UInt64 = 0
        /// `PeerViewAnswer.rightsIndex` of the rows, and the applied index at which a server last had them.
        var rightsChange: UInt64 = 0
        var confirmedAt: LogIndex = .zero
        /// True if a reader waits for the answer to `question`.
        var isAwaited: Bool = false
        /// True if the rows are from the disk and no server has confirmed them. They count only if none can be asked.
        var isRestored: Bool = false
        var question: (number: UInt64, sent: Instant)?
        /// True if the server in use has answered the last question. It then holds the next one until something changes.
        var isFollowed: Bool = false
        /// How many questions in a row brought no state, and how many of them a wrong one.
        var failures: UInt64 = 0
        var mismatches: Int = 0
        /// Why the last question brought no state.
        var failure: ClusterError = .noServers
        /// Why the topic can't be followed, and until when the agent does not try again.
        var refusal: (error: ClusterError, until: Instant)?

        mutating func dropRows() {
            (self.shared, self.shown, self.digest) = (SharedRows(), nil, [])
            (self.isRestored, self.isFollowed, self.rightsChange, self.confirmedAt) = (false, false, 0, .zero)
        }
    }

    let settings: ViewSettings
    var views: [ViewTopic: View] = [:]
    /// The newest state that any view has shown. No server may answer from an older one.
    var position: HistoryPosition = .init()
    var saveDue: Instant?
    var savedAt: Instant = .start
    var directives: [Directive] = []
    private(set) var hasServer: Bool = false
    private var isAway: Bool = false
    private var renewal: LeaseRenewal?
    private var lastNumber: UInt64 = 0
    /// The number of the last comparison, which several views share as their question.
    private(set) var comparison: UInt64?
    var sweptAt: Instant = .start
    /// How many readers wait for each topic.
    var waiters: [ViewTopic: Int] = [:]
    /// True if the views with waiters fill most of `bytesMax`.
    var isCrowded: Bool = false
    /// The topics of other places that were empty when they arrived, the oldest first.
    var emptyFarTopics: [ViewTopic] = []
    /// A full server looks for views that it can spare from this time on.
    var nextSearch: Instant = .start

    public init(_ settings: ViewSettings) { self.settings = settings }

    /// The number of views, and the size of their rows in bytes.
    public var size: (views: Int, bytes: Int) {
        (self.views.count, self.views.values.reduce(0) { $0 + $1.rows.bytes })
    }

    /// The index of the newest state that any view has shown in this history.
    public var shownIndex: LogIndex { self.position.applied }

    /// Returns what the shell must do after the calls since the last time.
    public mutating func takeDirectives() -> [Directive] {
        defer { self.directives = [] }
        return self.directives
    }

    // MARK: - Reading

    /// The topic's newest state. The agent follows the topic from now on.
    /// - Parameter canWait: false if the caller needs an answer now.
    public mutating func look(at topic: ViewTopic, canWait: Bool, at now: Instant) -> Finding {
        guard let place = self.views.index(forKey: topic) else {
            // No server would send it. So the limit on the number of views limits the bytes of their names, too.
            guard ViewTopic(kind: topic.kind, key: topic.key) != nil else {
                return .failed(.refused(.invalid, "the name is too long for a view"))
            }
            if !self.admit(topic, at: now) { return .failed(.tooManyViews) }
            self.views[topic] = View(number: self.nextNumber(), topic: topic, lastUse: now)
            self.ask(about: topic, at: now)
            self.makeRoom()
            return canWait && !self.isAway ? .pending : .failed(.noServers)
        }
        self.views.values[place].lastUse = now
        if let refusal = self.views.values[place].refusal, refusal.until > now { return .failed(refusal.error) }
        // The server has already waited for the other datacenter.
        let isCutOff: Bool = topic.datacenter != nil && self.views.values[place].failures > 0
        let mayWait: Bool = canWait && !self.isAway && !isCutOff
        guard let state = self.views.values[place].shown?.state, let age = self.age(of: self.views.values[place]) else {
            return mayWait ? .pending : .failed(self.hasServer ? self.views.values[place].failure : .noServers)
        }
        if self.views.values[place].isRestored {
            if mayWait { return .pending }
            // A server that is only slow may know of changes from the time in which the agent did not run.
            if self.hasServer, self.views.values[place].failures == 0 { return .failed(.noServers) }
        }
        self.views.values[place].isRestored = false
        let view: ReadView = .init(
            state, lastContact: age.lastContact(at: now), knownLeader: age.knowsLeader(at: now))
        var found: TopicView = .init(view: view, wasThere: true, unconfirmed: age.unconfirmed(at: now))
        if topic.datacenter == nil {
            let confirmed: UInt64 = self.views.values[place].confirmedAt.rawValue
            let through: UInt64 = view.reading {
                $0.shownIndex &+ (confirmed - min(confirmed, $0.appliedIndex.rawValue))
            }
            found.validity = (self.views.values[place].rightsChange, through)
        }
        return .found(found)
    }

    /// Replaces the question that a server holds by one that it answers at once. `changed` follows the answer.
    /// - Returns: how long the answer is worth a wait. Stale reads must go on beside a silent server.
    public mutating func confirm(_ topic: ViewTopic, at now: Instant) -> Nanoseconds {
        guard self.hasServer, var view = self.views[topic], view.failures == 0, let held = view.question else {
            return .zero
        }
        let isHeld: Bool = view.isFollowed
        if isHeld {
            self.directives.append(.cancel(held.number))
            self.endQuestion(of: &view)
        }
        view.isAwaited = true
        self.views[topic] = view
        if isHeld { self.ask(about: topic, at: now) }
        return ((isHeld ? now : held.sent) + .seconds(1)).since(now)
    }

    /// True if the topic still has the state with this applied index. After a change of the history, the index may be lower.
    public mutating func isUnchanged(_ topic: ViewTopic, since index: LogIndex, at now: Instant) -> Bool {
        guard case .found(let found) = self.look(at: topic, canWait: true, at: now) else { return false }
        return found.view.reading { $0.appliedIndex } == index
    }

    /// A server that holds a question would have reported any change. So each renewal of the lease confirms the view, too.
    func age(of view: View) -> ViewAge? {
        guard view.isFollowed, let question = view.question, let renewal = self.renewal, question.sent <= renewal.sent
        else { return view.shown?.age }
        var contact: Nanoseconds = renewal.serverContact
        if let datacenter = view.topic.datacenter {
            guard let age = renewal.farAges[datacenter] else { return view.shown?.age }
            contact = Nanoseconds(age)
        }
        return view.shown?.age.joined(
            with: ViewAge(
                confirmed: renewal.sent, serverContact: contact, knewLeader: true,
                extraTime: renewal.extraTime))
    }

    /// The greatest `lastContact` of all views. Nil if none has rows.
    public func greatestAge(at now: Instant) -> Nanoseconds? {
        self.views.values.lazy.compactMap { self.age(of: $0)?.lastContact(at: now) }.max()
    }

    // MARK: - Following

    public mutating func handle(_ event: LinkEvent, at now: Instant) {
        switch event {
        case .renewed(let renewal):
            self.renewal = renewal
            self.note(renewal.position, at: now)
            self.removeUnused(at: now)
        case .using:
            (self.hasServer, self.isAway) = (true, false)
            // This server may know or permit a topic that the last one has refused.
            self.askAgain(at: now) { _, view in view.refusal?.until = .start }
        case .lost:
            let hadServer: Bool = self.hasServer
            self.hasServer = false
            self.askAgain(at: now) { _, _ in }
            // The file must say how long the views were confirmed.
            if hadServer, !self.views.isEmpty { self.wantSave(within: .zero, at: now) }
        case .away:
            self.isAway = true
            self.directives += self.topics.map { .changed($0) }
        case .newHistory:
            // A server has just answered. Readers that wake before `using` must wait for its rows.
            (self.position, self.isAway) = (HistoryPosition(), false)
            self.askAgain(at: now) { topic, view in if topic.datacenter == nil { view.dropRows() } }
            self.directives += self.topics.map { .changed($0) }
            self.wantSave(within: .zero, at: now)
        }
    }

    public mutating func answered(_ question: ViewQuestion, _ reply: ViewQuestion.Reply, at now: Instant) {
        if question.compared.isEmpty { return self.answered(question, reply, about: question.topic, at: now) }
        var unchanged: Set<UInt32> = []
        if case .state(let answer, _) = reply.content { unchanged = Set(answer.unchanged) }
        for (place, topic) in question.compared.enumerated() {
            if unchanged.contains(UInt32(place)) {
                self.answered(question, reply, about: topic, at: now)
            } else if self.views[topic]?.question?.number == question.number {
                // Its own question brings the changes or the reason for a failure.
                self.ask(about: topic, at: now)
            }
        }
    }

    private mutating func answered(
        _ question: ViewQuestion, _ reply: ViewQuestion.Reply, about topic: ViewTopic, at now: Instant
    ) {
        guard var view = self.views[topic], let open = view.question, open.number == question.number else { return }
        // A renewal may have overtaken the answer.
        if case .state = reply.content { view.isFollowed = false }
        self.endQuestion(of: &view)
        let isFirst: Bool = view.shown == nil
        var pause: Nanoseconds = .zero
        switch reply.content {
        case .state(let answer, let rows):
            // Lower than asked for only if the server has found that the agent knows another history.
            let isLower: Bool = answer.applied < question.request.view.applied
            if topic.datacenter == nil {
                self.position.applied = max(isLower ? .zero : self.position.applied, LogIndex(answer.applied))
            }
            self.show(answer, rows, sent: open.sent, in: &view, of: topic, at: now)
        case .mismatch where view.mismatches == 0: (view.digest, view.mismatches) = ([], 1)
        case .mismatch:
            let error: ClusterError = .refused(.failed, "the rows from the server don't match its checksum")
            pause = self.refuse(&view, of: topic, error, at: now)
        case .refused(let error): pause = self.refuse(&view, of: topic, error, at: now)
        case .failed(let error):
            (view.failure, view.failures) = (error, view.failures + 1)
            if topic.datacenter != nil, view.shown == nil || view.isRestored { self.directives.append(.changed(topic)) }
            pause = .milliseconds(min(view.failures * 50, 1000))
            // A server that can't hold another request still answers the next question, which does not wait.
            if case .overloaded = error { pause = .seconds(1) }
        }
        self.views[topic] = view
        if now.since(view.lastUse) > self.settings.idleTime, !self.isWatched(topic),
            view.isFollowed || view.shown == nil
        {
            self.wantSave(within: Self.catalogSaveTime, at: now)
            return self.remove(topic)
        }
        self.ask(about: topic, after: pause, at: now)
        if isFirst, topic.datacenter != nil, self.namesNothing(topic) { self.noteEmpty(far: topic) }
        if case .state(_, .some) = reply.content { self.makeRoom() }
    }

    private mutating func show(
        _ answer: PeerViewAnswer, _ rows: PartialRegistry?, sent: Instant, in view: inout View, of topic: ViewTopic,
        at now: Instant
    ) {
        // The answer may have waited for long, for example while this process stood still.
        let reported: ViewAge = .init(
            confirmed: sent + min(Nanoseconds(answer.heldNs), now.since(sent)),
            serverContact: Nanoseconds(answer.lastContactNs), knewLeader: answer.knownLeader)
        let age: ViewAge = view.shown?.age.joined(with: reported) ?? reported
        if let rows {
            if answer.rightsIndex > 0 { self.directives.append(.rightsChanged(at: answer.rightsIndex)) }
            self.wantSave(afterChangeOf: topic, isFirst: view.shown == nil, at: now)
            (view.shared, view.digest, view.index) = (SharedRows(rows), Array(answer.digest), answer.index)
            (view.shown, view.rightsChange) = ((SharedRegistry(rows.registry), age), answer.rightsIndex)
        }
        if rows != nil || view.isRestored || view.isAwaited { self.directives.append(.changed(topic)) }
        (view.confirmedAt, view.isAwaited) = (LogIndex(answer.applied), false)
        view.shown?.age = age
        (view.isFollowed, view.isRestored, view.refusal) = (true, false, nil)
        (view.failures, view.mismatches) = (0, 0)
    }

    /// - Returns: the pause before the next question. Without it, the server would build a view that is too large, and
    ///   refuse it, for every request.
    private mutating func refuse(
        _ view: inout View, of topic: ViewTopic, _ error: ClusterError, at now: Instant
    ) -> Nanoseconds {
        if view.refusal?.error != error { self.directives.append(.refused(topic, error)) }
        if view.shown != nil { self.wantSave(within: .zero, at: now) }
        view.dropRows()
        // A link may be made at any moment.
        var time: Nanoseconds = error.isNoPath ? .seconds(2) : self.settings.refusalTime
        if self.settings.isShared, case .refused(.tooLarge, _) = error { time = .seconds(60) }
        (view.refusal, view.failure) = ((error, now + time), error)
        self.directives.append(.changed(topic))
        return time
    }

    private mutating func ask(about topic: ViewTopic, after pause: Nanoseconds = .zero, at now: Instant) {
        guard self.hasServer, let view = self.views[topic] else { return }
        var request: PeerRequest = .init()
        request.view.kind = topic.kind
        request.view.key = .init(topic.key)
        request.view.digest = .init(view.digest)
        request.view.index = view.digest.isEmpty ? 0 : view.index
        request.view.applied = self.position.applied.rawValue
        if topic.datacenter != nil { request.view.applied = view.rows.registry.appliedIndex.rawValue }
        var wait: Nanoseconds = self.settings.wait
        // Alias checks follow nodes. They fail if nothing confirms the view, and a server without a leader renews no lease.
        if case .node = topic { wait = min(wait, .seconds(30)) }
        request.view.waitMs = view.isFollowed ? UInt32(clamping: wait.rawValue / 1_000_000) : 0
        let question: ViewQuestion = .init(
            number: self.nextNumber(), topic: topic, request: request, pause: pause,
            timeout: wait + .seconds(10), shared: view.shared)
        self.views[topic]?.question = (question.number, now + pause)
        self.directives.append(.ask(question))
    }

    private mutating func askAgain(at now: Instant, _ change: (ViewTopic, inout View) -> Void) {
        var known: [ViewTopic] = []
        for topic in self.topics {
            guard var view = self.views[topic] else { continue }
            if let question = view.question { self.directives.append(.cancel(question.number)) }
            self.endQuestion(of: &view)
            view.failures = 0
            change(topic, &view)
            self.views[topic] = view
            // Readers wait for the other views, so a change must not cost those a second round trip.
            if self.hasServer, !view.digest.isEmpty, !view.isRestored, topic.datacenter == nil,
                known.count < ViewQuestion.comparedMax
            {
                known.append(topic)
            } else {
                self.ask(about: topic, at: now)
            }
        }
        self.compare(known, at: now)
        self.renewal = nil
    }

    /// After an outage thousands of agents return, and most of their views are unchanged. One question confirms them all.
    private mutating func compare(_ topics: [ViewTopic], at now: Instant) {
        guard let first = topics.first else { return }
        if topics.count == 1 { return self.ask(about: first, at: now) }
        let number: UInt64 = self.nextNumber()
        var request: PeerRequest = .init()
        request.view.applied = self.position.applied.rawValue
        request.view.compared = topics.map { topic in
            var hash: PeerViewHash = .init()
            (hash.kind, hash.key) = (topic.kind, .init(topic.key))
            if let view = self.views[topic] { (hash.digest, hash.index) = (.init(view.digest), view.index) }
            return hash
        }
        for topic in topics { self.views[topic]?.question = (number, now) }
        self.comparison = number
        let question: ViewQuestion = .init(
            number: number, topic: first, request: request, pause: .zero, timeout: self.settings.wait + .seconds(10),
            shared: self.views[first]?.shared ?? SharedRows(), compared: topics)
        self.directives.append(.ask(question))
    }

    private func endQuestion(of view: inout View) {
        if let age = self.age(of: view) { view.shown?.age = age }
        (view.question, view.isFollowed) = (nil, false)
    }

    /// The topics, in the order of their first use.
    var topics: [ViewTopic] { self.views.map { ($0.key, $0.value.number) }.sorted { $0.1 < $1.1 }.map(\.0) }

    mutating func nextNumber() -> UInt64 {
        self.lastNumber += 1
        return self.lastNumber
    }
}
