import APIAnswers
import APIClient
import FoundationEssentials
import Terminal

/// A semaphore for up to `limit` holders, as described in Consul's guide to semaphores. Each contender locks its own key under
/// the prefix with its session. `PREFIX/.lock` lists the holders. A listed holder without such a key no longer exists.
struct Semaphore: LockHolder {
    var store: LockStore
    var prefix: String
    var limit: Int

    /// The flags with which Consul marks a semaphore's keys.
    static let flags: UInt64 = 0xe0f6_9a2b_aa41_4de0

    private var folder: String { self.prefix + "/" }
    private var contender: String { self.folder + self.store.session }
    var key: String { self.folder + ".lock" }

    private struct HolderList: Codable {
        var Limit: Int
        var Holders: [String: Bool]?
    }

    private struct View {
        var holders: Set<String>
        /// 0 when the key does not exist.
        var modifyIndex: UInt64
        var index: UInt64
    }

    private func view(after index: UInt64) async throws -> View {
        let seen = try await self.store.entries(self.folder, recurse: true, after: index)
        guard let entry = seen[self.key] else { return View(holders: [], modifyIndex: 0, index: seen.index) }
        guard entry.Flags == Self.flags else {
            throw LockRefusal(text: "Existing key does not match semaphore use")
        }
        guard let known = try? JSONDecoder().decode(HolderList.self, from: Data(entry.bytes)) else {
            throw LockRefusal(text: "\(self.key) does not contain a semaphore's list of holders")
        }
        guard known.Limit == self.limit else {
            throw LockRefusal(text: "semaphore limit conflict (lock: \(known.Limit), local: \(self.limit))")
        }
        let alive = Set(seen.all.compactMap { $0.Session?.isEmpty == false ? $0.Session : nil })
        return View(
            holders: alive.intersection(known.Holders?.keys.map { $0 } ?? []), modifyIndex: entry.ModifyIndex,
            index: seen.index)
    }

    func acquire(waits: @Sendable () -> Void) async throws -> LockGrant {
        // Checks first that an existing key belongs to a semaphore, before anything is written next to it.
        _ = try await self.store.patiently { try await self.view(after: 0) }
        let entered = try await self.store.patiently {
            try await self.store.write(
                .PUT, self.contender, [("flags", "\(Self.flags)"), ("acquire", self.store.session)])
        }
        guard entered else { throw LockRefusal(text: "failed to make contender entry") }
        var index: UInt64 = 0
        while true {
            let after = index
            let seen = try await self.store.patiently { try await self.view(after: after) }
            try Task.checkCancellation()
            if seen.holders.count >= self.limit, !seen.holders.contains(self.store.session) {
                waits()
                Progress.note("all \(self.limit) places of \(self.prefix) are held; waiting")
                index = BlockingQuery.index(after: index, answered: seen.index)
                continue
            }
            index = 0
            let wrote = try await self.store.patiently {
                try await self.write(seen.holders.union([self.store.session]), over: seen.modifyIndex)
            }
            guard wrote else { continue }
            if let grant = try await self.store.patiently({ try await self.grant() }) { return grant }
        }
    }

    private func grant() async throws -> LockGrant? {
        let seen = try await self.view(after: 0)
        guard seen.holders.contains(self.store.session) else { return nil }
        return LockGrant(key: self.key, session: self.store.session, lockIndex: nil, fence: seen.modifyIndex)
    }

    private func write(_ holders: Set<String>, over index: UInt64) async throws -> Bool {
        let listed = Dictionary(uniqueKeysWithValues: holders.map { ($0, true) })
        let body = try JSONText.body(HolderList(Limit: self.limit, Holders: listed))
        return try await self.store.write(.PUT, self.key, [("cas", "\(index)"), ("flags", "\(Self.flags)")], body)
    }

    func isHeld(after index: UInt64) async throws -> (held: Bool, index: UInt64) {
        let seen = try await self.view(after: index)
        return (seen.holders.contains(self.store.session), seen.index)
    }

    func release() async throws {
        while true {
            let seen = try await self.store.patiently { try await self.view(after: 0) }
            guard seen.holders.contains(self.store.session) else { break }
            let without = seen.holders.subtracting([self.store.session])
            if try await self.store.patiently({ try await self.write(without, over: seen.modifyIndex) }) { break }
        }
        _ = try await self.store.patiently { try await self.store.write(.DELETE, self.contender, []) }
    }

    func cleanUp() async throws -> Bool {
        let seen = try await self.view(after: 0)
        if seen.modifyIndex == 0 { return true }
        if !seen.holders.isEmpty { return false }
        return try await self.store.write(.DELETE, self.key, [("cas", "\(seen.modifyIndex)")])
    }
}
