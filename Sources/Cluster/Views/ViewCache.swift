import AccessPolicy
import ClusterAPI
import Registry
import Units

/// What a server keeps for the views of its agents: the newest rows of each topic, and the differences from earlier
/// versions. Many agents follow the same topics, so the server reads each topic and computes each difference only once.
public actor ViewCache {
    public struct Settings: Sendable {
        /// The maximum numbers of topics, and of rows in all versions.
        public var topicsMax = 65_536
        public var rowsMax = 4_000_000
        /// The number of earlier versions that a difference can start from. An agent with an even older version gets all rows.
        public var versionsMax = 4
        /// Like `versionsMax`, for a busy topic.
        public var busyVersionsMax: Int = 64
        /// The maximum size of an encoded difference. It must fit into one frame.
        public var differenceBytesMax = 12 << 20
        public init() {}
    }

    public struct Version: Sendable {
        public var part: RegistryPart
        public var digest: [UInt8]
    }

    private struct Entry {
        /// The newest version is current as long as this mark is unchanged.
        var mark: [UInt128]
        var newest: Version
        /// `replaced` is the value of `uses` at that time.
        var older: [(version: Version, replaced: UInt64)] = []
        var lastUse: UInt64
        /// How many differences were sent in the newest round that had any, and in the one before.
        var sent: (round: UInt64, count: Int, before: Int) = (0, 0, 0)
        /// The topic is busy before this round. That lasts a while, because a server that is slow sends few differences.
        var quietRound: UInt64 = 0

        var rows: Int { self.older.reduce(self.newest.part.rowCount) { $0 + $1.version.part.rowCount } }
    }

    private struct Step: Hashable {
        let topic: ViewTopic
        /// The digests of the two versions. The first is empty for a difference with all rows.
        let digests: [[UInt8]]
        let applied: LogIndex
    }

    private let settings: Settings
    /// A difference is nil if it is too large.
    private var differences: SizedCache<Step, [UInt8]?> = SizedCache(limit: 64 << 20)
    /// The value of `uses` at a time. Each topic that an agent follows has been used since then within `idleTime`.
    private var swept: (uses: UInt64, at: Instant) = (0, .start)
    /// The value of `uses` at the last call of `removeUnused`.
    private var aged: UInt64 = 0
    private var entries: [ViewTopic: Entry] = [:]
    public private(set) var rows = 0
    private var uses: UInt64 = 0
    private var presentRound: UInt64 = 0
    /// The state from which busy topics are answered in this round.
    private var shared: (view: ReadView, taken: Instant)?
    private var rights: RightsChanges = .init()

    /// No token has got other rights between this index and any version that was returned.
    public var rightsIndex: UInt64 { self.rights.index }

    /// The length of a round, in nanoseconds.
    private static let round: UInt64 = 250_000_000

    /// This is longer than a server holds a request.
    private static let idleTime: Nanoseconds = .seconds(660)

    public init(settings: Settings = Settings()) { self.settings = settings }

    /// The followers of a busy topic get its changes in rounds. One difference then serves them all, and has many changes.
    /// - Returns: the time until the next round. Nil if the topic is not busy.
    public func pause(of topic: ViewTopic, at now: Instant) -> Nanoseconds? {
        self.advance(to: now)
        guard self.presentRound < self.entries[topic]?.quietRound ?? 0 else { return nil }
        return Nanoseconds(Self.round - now.rawValue % Self.round)
    }

    /// The first state that was offered in this round. With the newest one, each change would make a version, and slow
    /// followers would soon need all rows.
    public func stateOfRound(offering view: ReadView, at now: Instant) -> ReadView {
        self.advance(to: now)
        var (first, taken): (ReadView, Instant) = self.shared ?? (view, now)
        self.shared = (first, taken)
        first.lastContact = first.lastContact + now.since(taken)
        return first
    }

    private func advance(to now: Instant) {
        let round: UInt64 = now.rawValue / Self.round
        if round > self.presentRound { (self.presentRound, self.shared) = (round, nil) }
    }

    /// The topic's version in this state or in a later one.
    /// - Parameter shown: for a topic whose rows agents get in another form.
    public func version(
        of topic: ViewTopic, in registry: Registry, shown: Registry.ShownRows? = nil
    ) -> Version {
        self.uses += 1
        if topic.datacenter == nil, registry.accessIndex > 0 { self.rights.advance(to: registry) }
        var mark: [UInt128] = registry.mark(of: topic)
        if let shown { mark.append(UInt128(shown.mark)) }
        if var entry = self.entries[topic] {
            entry.lastUse = self.uses
            // The index of another datacenter goes back with its history.
            let isNewer: Bool = topic.datacenter == nil && entry.newest.part.appliedIndex >= registry.appliedIndex
            if isNewer || entry.mark == mark {
                self.entries[topic] = entry
                return entry.newest
            }
            self.rows -= entry.rows
            let part: RegistryPart = shown?.part() ?? registry.part(topic)
            let digest = part.digest
            if digest != entry.newest.digest {
                // One large topic must not push all others out.
                let busy: Int = min(self.settings.busyVersionsMax, self.settings.rowsMax / 8 / max(1, part.rowCount))
                let most: Int = max(self.presentRound < entry.quietRound ? busy : 0, self.settings.versionsMax)
                entry.older.append((entry.newest, self.uses))
                entry.older.removeFirst(max(0, entry.older.count - most))
            }
            entry.newest = Version(part: part, digest: digest)
            entry.mark = mark
            self.keep(entry, topic)
            return entry.newest
        }
        let part: RegistryPart = shown?.part() ?? registry.part(topic)
        let version = Version(part: part, digest: part.digest)
        // Anybody can ask for any number of names that don't exist, and their rows are found at once.
        if part.rowCount > 0 { self.keep(Entry(mark: mark, newest: version, lastUse: self.uses), topic) }
        return version
    }

    /// The difference from the rows with this digest to `version`. It contains all rows if the digest is no longer
    /// known. Nil if it is too large for an agent.
    public func difference(to version: Version, of topic: ViewTopic, from digest: [UInt8], at now: Instant = .start)
        -> [UInt8]?
    {
        // A new index alone does not count. In the pause there would be another one, and the topic would stay busy.
        if digest != version.digest, let sent = self.entries[topic]?.sent {
            let round: UInt64 = now.rawValue / Self.round
            self.entries[topic]?.sent =
                round <= sent.round
                ? (sent.round, sent.count + 1, sent.before) : (round, 1, round == sent.round + 1 ? sent.count : 0)
            if round <= sent.round + 1, sent.count + sent.before >= 64 { self.entries[topic]?.quietRound = round + 40 }
        }
        let entry = self.entries[topic]
        let known: [Version] = entry.map { [$0.newest] + $0.older.map(\.version) } ?? []
        let older = digest.isEmpty ? nil : known.first { $0.digest == digest }
        let step: Step = .init(
            topic: topic, digests: [older?.digest ?? [], version.digest], applied: version.part.appliedIndex)
        if let made = self.differences.value(for: step) { return made }
        let made = version.part.difference(from: older?.part, bytesMax: self.settings.differenceBytesMax)
        if entry != nil {
            self.differences.store(made, for: step, bytes: (made?.capacity ?? 0) + topic.key.count + 256)
        }
        return made
    }

    /// Call it about twice a minute. A version goes with the second call after a change, and a topic 11 to 22 minutes after its
    /// last follower.
    public func removeUnused(at now: Instant) {
        self.differences.removeUnused()
        // The last round of a busy topic would keep its whole state until the next request.
        if now.rawValue / Self.round > self.presentRound { self.shared = nil }
        for place in self.entries.values.indices {
            while let first = self.entries.values[place].older.first, first.replaced <= self.aged {
                self.rows -= self.entries.values[place].older.removeFirst().version.part.rowCount
            }
        }
        self.aged = self.uses
        guard now.since(self.swept.at) >= Self.idleTime else { return }
        self.entries = self.entries.filter { $0.value.lastUse > self.swept.uses }
        self.rows = self.entries.values.reduce(0) { $0 + $1.rows }
        self.swept = (self.uses, now)
    }

    private func keep(_ entry: Entry, _ topic: ViewTopic) {
        self.entries[topic] = entry
        self.rows += entry.rows
        guard self.rows > self.settings.rowsMax || self.entries.count > self.settings.topicsMax else { return }
        // An eighth is freed at once, so that the next topics need no search.
        let (rowsMax, topicsMax): (Int, Int) = (self.settings.rowsMax, self.settings.topicsMax)
        for (topic, entry) in self.entries.sorted(by: { $0.value.lastUse < $1.value.lastUse })
        where self.rows > rowsMax - rowsMax / 8 || self.entries.count > topicsMax - topicsMax / 8 {
            self.entries[topic] = nil
            self.rows -= entry.rows
        }
    }
}
