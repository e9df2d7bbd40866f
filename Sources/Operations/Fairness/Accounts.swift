import Synchronization
import Threads
import Units

/// The accounts of the callers that a node has seen lately, with their lanes.
public final class Accounts: Sendable {
    private struct Entry {
        let account: Account
        /// Most callers use few routes.
        var lanes: [(route: Int, lane: Lane)] = []
    }

    private let limit: Int
    private let entries: Mutex<[Owner: Entry]> = Mutex([:])

    /// - Parameter limit: beyond this many accounts, those that have cost least are forgotten.
    public init(limit: Int = 32_768) { self.limit = limit }

    /// Nil if `open` must make it.
    /// - Parameter route: any number that tells the routes of an owner apart.
    public func lane(of owner: Owner, route: Int) -> Lane? {
        self.entries.withLock { $0[owner]?.lanes.first { $0.route == route }?.lane }
    }

    public func knows(_ owner: Owner) -> Bool { self.entries.withLock { $0[owner] != nil } }

    /// - Parameter new: is used only if its owner has no account yet.
    public func open(_ new: Account, route: Int, named name: String, isVital: Bool = false, at now: Instant) -> Lane {
        self.entries.withLock { entries in
            entries.makeRoom(for: new.owner, within: self.limit) { entry in
                entry.lanes.reduce(0) { $0 + $1.lane.perSecond(at: now).time }
            }
            var entry: Entry = entries[new.owner] ?? Entry(account: new)
            if let found = entry.lanes.first(where: { $0.route == route }) { return found.lane }
            let lane = Lane(entry.account, route: name, isVital: isVital)
            entry.lanes.append((route, lane))
            entries[new.owner] = entry
            return lane
        }
    }

    /// Forgets the lanes that have been idle for half a minute, and that no waiting request refers to. An owner of memory
    /// keeps its lanes.
    public func removeUnused(at now: Instant) {
        self.entries.withLock { entries in
            for owner in Array(entries.keys) where Quota.requests.used(by: owner) + Quota.responses.used(by: owner) == 0
            {
                guard var entry = entries.removeValue(forKey: owner) else { continue }
                for place in entry.lanes.indices.reversed() {
                    let usage: Usage = entry.lanes[place].lane.perSecond(at: now)
                    if usage.time + usage.refusals == 0, isKnownUniquelyReferenced(&entry.lanes[place].lane) {
                        entry.lanes.remove(at: place)
                    }
                }
                if !entry.lanes.isEmpty { entries[owner] = entry }
            }
            entries.releaseSpareRoom()
        }
    }

    public var lanes: [Lane] { self.entries.withLock { $0 }.values.flatMap { $0.lanes.map(\.lane) } }

    /// The callers that have just met a limit, the costliest first.
    public func slowed(at now: Instant) -> [(account: Account, limit: Account.Limit)] {
        let found: [(account: Account, limit: Account.Limit, time: Double)] = self.entries.withLock { $0 }.values
            .compactMap { entry in
                guard let limit = entry.account.slowedBy(at: now) else { return nil }
                return (entry.account, limit, entry.lanes.reduce(0) { $0 + $1.lane.perSecond(at: now).time })
            }
        return found.sorted { $0.time > $1.time }.map { ($0.account, $0.limit) }
    }
}
