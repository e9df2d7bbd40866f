import Units

/// The rights that were used in the last day. The record has a limit: many keys of one folder become one row, and
/// uses that do not fit are only counted. Callers without a token can always have a quarter of it.
public struct AccessDay: Sendable {
    private struct Entry {
        /// The hours in which there were uses, oldest first, with their numbers.
        var hours: [(hour: UInt64, count: UInt64)] = []
        /// The time of the last use, in seconds since 1970.
        var last: UInt64 = 0

        mutating func add(_ count: UInt64, at time: UInt64) {
            let hour = time / 3600
            if let place = self.hours.firstIndex(where: { $0.hour == hour }) {
                self.hours[place].count += count
            } else {
                self.hours.append((hour, count))
            }
            self.last = max(self.last, time)
        }

        mutating func add(_ other: Entry) {
            for part in other.hours { self.add(part.count, at: part.hour * 3600) }
            self.last = max(self.last, other.last)
        }
    }

    /// Keys are joined within one user and one action.
    private struct Group: Hashable {
        var user: AccessUser
        var action: AccessAction
    }

    private struct Keys {
        var count = 0
        /// The count from which on joining is tried again.
        var next: Int
        var folders: [ByteKey] = []
    }

    private var entries: [AccessUse: Entry] = [:]
    private var keys: [Group: Keys] = [:]
    /// The number of entries of callers without a token.
    private var tokenless: Int = 0
    private let limit: Int
    private let mostKeys: Int
    /// The number of uses that did not fit, with the time of the last one.
    private var lost = Entry()
    /// The hour in which a full record has last looked for room. Nothing more becomes old before the next one.
    private var searchedHour: UInt64 = 0

    /// - Parameters:
    ///   - limit: how many different uses it keeps.
    ///   - mostKeys: how many keys of one folder it tells apart, for each user.
    public init(limit: Int = 32_768, mostKeys: Int = 200) {
        self.limit = limit
        self.mostKeys = mostKeys
    }

    private static let hours: UInt64 = 24

    /// - Parameter time: of the last use, in seconds since 1970.
    public mutating func add(_ use: AccessUse, count: UInt64, at time: UInt64) {
        let use = self.placed(use)
        if self.entries[use] == nil, self.entries.count >= self.limit {
            if time / 3600 > self.searchedHour { self.forget(before: time) }
            self.searchedHour = max(self.searchedHour, time / 3600)
            if use.user.accessor.isEmpty { self.makeRoomForTokenless() }
            if self.entries.count >= self.limit { return self.lost.add(count, at: time) }
        }
        let isNew = self.entries[use] == nil
        self.entries[use, default: Entry()].add(count, at: time)
        if isNew, use.user.accessor.isEmpty { self.tokenless += 1 }
        if isNew, let group = self.group(of: use) { self.noteNewKey(in: group) }
    }

    /// The number of different uses.
    public var count: Int { self.entries.count }

    /// The rights of tokens that were used longest ago give way, many at once. They count as lost.
    private mutating func makeRoomForTokenless() {
        guard self.entries.count >= self.limit, self.tokenless < self.limit / 4 else { return }
        let oldest: [(key: AccessUse, value: Entry)] = self.entries.lazy.filter { !$0.key.user.accessor.isEmpty }
            .sorted { $0.value.last < $1.value.last }
        for (use, entry) in oldest.prefix(max(1, self.limit / 16)) {
            self.entries[use] = nil
            self.lost.add(entry)
        }
        self.countKeys()
    }

    /// Forgets the uses by deleted tokens. No policy can refuse them any more.
    public mutating func forget(_ accessors: Set<String>) {
        self.entries = self.entries.filter { !accessors.contains($0.key.user.accessor) }
        self.keys = self.keys.filter { !accessors.contains($0.key.user.accessor) }
    }

    public mutating func noteLost(_ count: UInt64, at time: UInt64) {
        if count > 0 { self.lost.add(count, at: time) }
    }

    /// The uses since `time`, in seconds since 1970, in whole hours.
    public func rows(since time: UInt64) -> (rows: [AccessUseRow], lost: UInt64) {
        func count(_ entry: Entry) -> UInt64 {
            entry.hours.reduce(0) { $1.hour >= time / 3600 ? $0 + $1.count : $0 }
        }
        let rows = self.entries.compactMap { use, entry in
            entry.last >= time ? AccessUseRow(use, count: max(1, count(entry)), last: entry.last) : nil
        }
        return (rows, count(self.lost))
    }

    /// Forgets what was used more than a day before `time`.
    public mutating func forget(before time: UInt64) {
        let first = time / 3600 - min(time / 3600, Self.hours)
        for (use, entry) in self.entries where entry.hours.contains(where: { $0.hour < first }) {
            var entry = entry
            entry.hours.removeAll { $0.hour < first }
            self.entries[use] = entry.hours.isEmpty ? nil : entry
        }
        self.entries.releaseSpareRoom()
        self.lost.hours.removeAll { $0.hour < first }
        self.countKeys()
    }

    // MARK: - Keys in folders

    /// Nil for a use that is no single key.
    private func group(of use: AccessUse) -> Group? {
        guard use.question.resource == .key, case .named = use.question.scope else { return nil }
        return Group(user: use.user, action: use.question.action)
    }

    /// The folder's use, if the key's folder stands for its keys already.
    private func placed(_ use: AccessUse) -> AccessUse {
        guard case .named(let name) = use.question.scope, let group = self.group(of: use),
            let folder = self.keys[group]?.folders.first(where: { name.hasPrefix($0) })
        else { return use }
        return Self.joined(use.user, use.question.action, folder)
    }

    private static func joined(_ user: AccessUser, _ action: AccessAction, _ folder: ByteKey) -> AccessUse {
        AccessUse(user, AccessQuestion(action, .key, .beneath(folder)), isJoined: true)
    }

    private mutating func noteNewKey(in group: Group) {
        self.keys[group, default: Keys(next: self.mostKeys + 1)].count += 1
        guard let keys = self.keys[group], keys.count >= keys.next else { return }
        let names = self.entries.keys.compactMap { use -> ByteKey? in
            guard case .named(let name) = use.question.scope, self.group(of: use) == group else { return nil }
            return name
        }
        let folders = KeyOrFolder.joined(names, most: self.mostKeys).filter { $0.keys != nil }.map(\.name)
        let before: Int = self.entries.count
        for name in names {
            guard let folder = folders.first(where: { name.hasPrefix($0) }) else { continue }
            let use = AccessUse(group.user, AccessQuestion(group.action, .key, .named(name)))
            guard let entry = self.entries.removeValue(forKey: use) else { continue }
            self.entries[Self.joined(group.user, group.action, folder), default: Entry()].add(entry)
            self.keys[group]?.count -= 1
        }
        if group.user.accessor.isEmpty { self.tokenless -= before - self.entries.count }
        self.keys[group]?.folders += folders
        // Keys in many folders stay apart. Trying again for each new key would take long.
        let left = self.keys[group]?.count ?? 0
        self.keys[group]?.next = max(self.mostKeys + 1, left * 2)
    }

    private mutating func countKeys() {
        var counts: [Group: Int] = [:]
        var folders: [Group: [ByteKey]] = [:]
        self.tokenless = 0
        for use in self.entries.keys {
            if use.user.accessor.isEmpty { self.tokenless += 1 }
            if let group = self.group(of: use) {
                counts[group, default: 0] += 1
            } else if use.isJoined, case .beneath(let folder) = use.question.scope {
                folders[Group(user: use.user, action: use.question.action), default: []].append(folder)
            }
        }
        self.keys = [:]
        for group in Set(counts.keys).union(folders.keys) {
            let count = counts[group] ?? 0
            self.keys[group] = Keys(
                count: count, next: max(self.mostKeys + 1, count * 2), folders: folders[group] ?? [])
        }
    }
}

extension AccessDay {
    /// The content for a file, one row for each use. `add(stored:)` reads it.
    public var stored: [AccessUseRow] {
        self.entries.map { use, entry in
            var counts: [UInt64] = [0]
            for part in entry.hours where entry.last / 3600 - part.hour <= Self.hours {
                let age: Int = .init(entry.last / 3600 - part.hour)
                counts += repeatElement(0, count: max(0, age + 1 - counts.count))
                counts[age] = part.count
            }
            var row: AccessUseRow = .init(use, count: counts.reduce(0, &+), last: entry.last)
            row.byHour = counts.count > 1 ? counts : nil
            return row
        }
    }

    public mutating func add(stored rows: [AccessUseRow]) {
        for row in rows {
            guard let use = row.use else { continue }
            for (age, count) in zip(0...min(Self.hours, row.last / 3600), row.byHour ?? [row.count])
            where age == 0 || count > 0 {
                self.add(use, count: count, at: row.last - age * 3600)
            }
        }
    }
}
