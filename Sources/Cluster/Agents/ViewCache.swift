import Registry
import Units

/// What a server keeps for the views of its agents: the newest rows of each topic, and the differences from earlier
/// versions. Many agents follow the same topics, so the server reads each topic and computes each difference only once.
package actor ViewCache {
    package struct Settings: Sendable {
        /// The maximum numbers of topics, and of rows in all versions.
        package var topicsMax = 4096
        package var rowsMax = 1_000_000
        /// The number of earlier versions that a difference can start from. An agent with an even older version gets all rows.
        package var versionsMax = 4
        /// The maximum size of an encoded difference. It must fit into one frame.
        package var differenceBytesMax = 12 << 20
        package init() {}
    }

    package struct Version: Sendable {
        package var part: RegistryPart
        package var digest: [UInt8]
    }

    private struct Entry {
        /// The newest version is current as long as this mark is unchanged.
        var mark: [UInt128]
        var newest: Version
        var older: [Version] = []
        /// Differences to the newest version, by the digest of the version that they start from. Nil if the difference
        /// is too large.
        var differences: [[UInt8]: [UInt8]?] = [:]
        var lastUse: UInt64

        var rows: Int { self.older.reduce(self.newest.part.rowCount) { $0 + $1.part.rowCount } }
    }

    private let settings: Settings
    private var entries: [ViewTopic: Entry] = [:]
    package private(set) var rows = 0
    private var uses: UInt64 = 0

    package init(settings: Settings = Settings()) { self.settings = settings }

    /// The topic's version in this state or in a later one.
    package func version(of topic: ViewTopic, in registry: Registry) -> Version {
        self.uses += 1
        let mark = registry.mark(of: topic)
        if var entry = self.entries[topic] {
            entry.lastUse = self.uses
            if entry.newest.part.appliedIndex >= registry.appliedIndex || entry.mark == mark {
                self.entries[topic] = entry
                return entry.newest
            }
            self.rows -= entry.rows
            let part = registry.part(topic)
            let digest = part.digest
            if digest != entry.newest.digest {
                entry.older.append(entry.newest)
                entry.older.removeFirst(max(0, entry.older.count - self.settings.versionsMax))
            }
            entry.newest = Version(part: part, digest: digest)
            entry.mark = mark
            entry.differences = [:]
            self.keep(entry, topic)
            return entry.newest
        }
        let part = registry.part(topic)
        let version = Version(part: part, digest: part.digest)
        self.keep(Entry(mark: mark, newest: version, lastUse: self.uses), topic)
        return version
    }

    /// The difference from the rows with this digest to `version`. It contains all rows if the digest is no longer
    /// known. Nil if it is too large for an agent.
    package func difference(to version: Version, of topic: ViewTopic, from digest: [UInt8]) -> [UInt8]? {
        let entry = self.entries[topic]
        let isNewest =
            entry?.newest.digest == version.digest
            && entry?.newest.part.appliedIndex == version.part.appliedIndex
        let known = (entry.map { [$0.newest] } ?? []) + (entry?.older ?? [])
        let older = digest.isEmpty ? nil : known.first { $0.digest == digest }
        let name = older == nil ? [] : digest
        if isNewest, let made = entry?.differences[name] { return made }
        let made = version.part.difference(from: older?.part, bytesMax: self.settings.differenceBytesMax)
        if isNewest { self.entries[topic]?.differences[name] = .some(made) }
        return made
    }

    private func keep(_ entry: Entry, _ topic: ViewTopic) {
        self.entries[topic] = entry
        self.rows += entry.rows
        while self.rows > self.settings.rowsMax || self.entries.count > self.settings.topicsMax {
            guard let oldest = self.entries.min(by: { $0.value.lastUse < $1.value.lastUse }) else { return }
            self.entries[oldest.key] = nil
            self.rows -= oldest.value.rows
        }
    }
}
