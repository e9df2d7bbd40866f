import Registry
import Units

// Which topics get a view, and which views stay.
extension KnownViews {
    /// A reader waits for the topic until `endWait`. Its view would be requested again at once, so it is the last to go.
    public mutating func beginWait(for topic: ViewTopic) { self.waiters[topic, default: 0] += 1 }

    public mutating func endWait(for topic: ViewTopic) {
        self.waiters[topic] = self.waiters[topic].flatMap { $0 > 1 ? $0 - 1 : nil }
    }

    func isWatched(_ topic: ViewTopic) -> Bool { self.waiters[topic] != nil }

    /// False if a client's blocking query must go to a server.
    public func hasRoomToWatch(_ topic: ViewTopic) -> Bool {
        self.waiters.count < self.settings.viewsMax && !self.isCrowded || self.isWatched(topic)
    }

    /// Decides about a topic that has no view.
    mutating func admit(_ topic: ViewTopic, at now: Instant) -> Bool {
        // Only HTTP reads keys, and it can ask a server. Proxies and alias checks can't.
        guard self.settings.isShared else { return !self.isCrowded || !topic.isOfKeys }
        if !self.isFull(for: topic) { return true }
        guard now >= self.nextSearch else { return false }
        self.nextSearch = now + .seconds(1)
        let idle = Nanoseconds(self.settings.idleTime.rawValue / 2)
        for other in self.topics where !self.isWatched(other) {
            if self.isWorthless(other) || now.since(self.views[other]?.lastUse ?? now) > idle { self.remove(other) }
        }
        return !self.isFull(for: topic)
    }

    /// Proxies have room of their own. The last bytes are for views that grow, and are more than `makeRoom` frees.
    private func isFull(for topic: ViewTopic) -> Bool {
        let (views, sixteenths): (Int, Int) = topic.isForProxies ? (self.mostViews, 13) : (self.settings.viewsMax, 12)
        return self.views.count >= views || self.size.bytes >= self.settings.bytesMax.rawValue / 16 * sixteenths
    }

    /// At an agent, views with waiters don't count against the others: `viewsMax` for clients, and as many for proxies.
    private var mostViews: Int {
        let most: Int = self.settings.viewsMax
        return most + (self.settings.isShared ? most / 2 : min(self.waiters.count, 2 * most))
    }

    /// The server keeps a view of its own for each of these, and all its agents share that room.
    mutating func noteEmpty(far topic: ViewTopic) {
        self.emptyFarTopics.append(topic)
        guard self.emptyFarTopics.count > max(self.settings.viewsMax / 16, 1) else { return }
        let oldest: ViewTopic = self.emptyFarTopics.removeFirst()
        if !self.isWatched(oldest), self.namesNothing(oldest) { self.remove(oldest) }
    }

    private mutating func noteCrowding(bytes: Int) {
        let most: Int = self.settings.bytesMax.rawValue / 4 * 3
        self.isCrowded = bytes >= most && self.waiters.keys.reduce(0) { $0 + (self.views[$1]?.rows.bytes ?? 0) } >= most
    }

    /// True if the topic has a view, or if one more is far from pushing out another. The size of a view is unknown until its rows
    /// arrive, so only a few may be under way.
    public func hasSpareRoom(for topic: ViewTopic) -> Bool {
        if self.views.index(forKey: topic) != nil { return true }
        return self.views.count < self.settings.viewsMax / 16 && self.size.bytes < self.settings.bytesMax.rawValue / 16
            && self.views.values.count(where: { $0.shown == nil && $0.refusal == nil }) < 4
    }

    /// Removes views until the rest is within the limits. A reader can walk over any number of names. So those without rows go
    /// first if there are too many, then the long idle, then the newest. The most recently used view stays, whatever its size.
    /// Otherwise each use would request it again.
    mutating func makeRoom() {
        var bytes: Int = self.size.bytes
        var (bytesMax, viewsMax): (Int, Int) = (self.settings.bytesMax.rawValue, self.mostViews)
        defer { self.noteCrowding(bytes: bytes) }
        func fits() -> Bool { bytes <= bytesMax && self.views.count <= viewsMax }
        if fits() { return }
        let areTooMany: Bool = self.views.count > viewsMax
        // An eighth is freed at once, so that the next views need no search.
        (bytesMax, viewsMax) = (bytesMax - bytesMax / 8, viewsMax - self.settings.viewsMax / 8)
        let byUse = self.views.map { (topic: $0.key, rank: ($0.value.lastUse, $0.value.number)) }.sorted {
            $0.rank < $1.rank
        }
        let older: [ViewTopic] = byUse.dropLast().map(\.topic)
        var first: [ViewTopic] = []
        if areTooMany {
            first = older.filter(self.isWorthless)
            // Readers wait for these, so some of them stay.
            first += older.filter { self.views[$0]?.shown == nil }.dropLast(viewsMax / 8)
        }
        if let now = byUse.last?.rank.0 {
            let idle = Nanoseconds(self.settings.idleTime.rawValue / 2)
            let newest: [ViewTopic] = byUse.dropLast().sorted { $0.rank.1 > $1.rank.1 }.map(\.topic)
            first += byUse.filter { now.since($0.rank.0) > idle }.map(\.topic)
            first += newest.filter { self.views[$0]?.shown != nil }
        }
        let order: [ViewTopic] =
            (first + older).filter { !self.isWatched($0) } + older.filter { !$0.isForProxies } + older
        for topic in order where !fits() && self.views[topic] != nil {
            bytes -= self.views[topic]?.rows.bytes ?? 0
            self.remove(topic)
        }
    }

    /// True if the view names nothing, or if it has no rows and none are under way.
    private func isWorthless(_ topic: ViewTopic) -> Bool {
        guard let view = self.views[topic], view.shown == nil else { return self.namesNothing(topic) }
        return !self.hasServer || view.failures > 0 || view.refusal != nil
    }

    /// True if a server has said that the topic's service, node or folder does not exist.
    func namesNothing(_ topic: ViewTopic) -> Bool {
        guard let view = self.views[topic], view.shown != nil else { return false }
        return switch topic.local {
        case .service, .node: view.rows.registry.catalogCounts.nodes == 0
        case .meshService(let name):
            view.rows.registry.health(ofMeshService: name.description).value.isEmpty
                && !view.rows.registry.hasTerminatingGateway(naming: name.description)
        case .keys: view.rows.registry.kvCount == 0
        case .nodes, .services, .checks, .documents, .meshNames, .meshGateways, .far: false
        }
    }

    /// A view that does not change gets no answer for minutes, so `answered` would find it late.
    mutating func removeUnused(at now: Instant) {
        guard now.since(self.sweptAt) >= .seconds(30) else { return }
        self.sweptAt = now
        defer {
            self.views.releaseSpareRoom()
            self.waiters.releaseSpareRoom()
            self.noteCrowding(bytes: self.size.bytes)
        }
        for topic in self.topics where !self.isWatched(topic) {
            guard let view = self.views[topic], view.isFollowed, now.since(view.lastUse) > self.settings.idleTime
            else { continue }
            self.wantSave(within: Self.catalogSaveTime, at: now)
            self.remove(topic)
        }
    }

    mutating func remove(_ topic: ViewTopic) {
        if let question = self.views.removeValue(forKey: topic)?.question, question.number != self.comparison {
            self.directives.append(.cancel(question.number))
        }
        self.directives.append(.changed(topic))
    }
}

extension ViewTopic {
    /// True for the topics that mostly proxies follow. They have no other way to their rows.
    fileprivate var isForProxies: Bool {
        switch self.local {
        case .meshService, .meshNames, .meshGateways, .documents: true
        case .service, .node, .nodes, .services, .checks, .keys, .far: false
        }
    }
}
