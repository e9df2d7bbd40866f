import APIAnswers
import APIClient
import Glibc
import NIOCore
import Terminal
import Units

/// A granted lock, with the numbers that let a resource detect a holder that has already lost the lock.
struct LockGrant: Sendable {
    var key: String
    var session: String
    /// How often the key changed from free to held. Nil for a semaphore. The count starts again if the key was deleted
    /// meanwhile.
    var lockIndex: UInt64?
    /// The index of the write that granted the lock. Every later holder of this key has a greater one.
    var fence: UInt64

    /// The variables that the child gets in its environment.
    var environment: [String: String] {
        var variables = [
            "CONSUL_LOCK_HELD": "true", "SERAI_LOCK_KEY": self.key, "SERAI_LOCK_SESSION": self.session,
            "SERAI_LOCK_FENCE": "\(self.fence)",
        ]
        if let lockIndex { variables["SERAI_LOCK_INDEX"] = "\(lockIndex)" }
        return variables
    }
}

/// A lock, or one slot of a semaphore. It uses the same keys and flags as Consul's own clients.
protocol LockHolder: Sendable {
    var store: LockStore { get }
    /// The key that names the holders.
    var key: String { get }
    /// Returns when the lock is held. Waits without a limit.
    /// - Parameter waits: called whenever the lock turns out not to be free.
    func acquire(waits: @Sendable () -> Void) async throws -> LockGrant
    /// Waits for a change after `index`, then returns whether the lock is still held and the index of that response.
    func isHeld(after index: UInt64) async throws -> (held: Bool, index: UInt64)
    func release() async throws
    /// Deletes keys that nobody uses any more. Returns false if somebody still uses them.
    func cleanUp() async throws -> Bool
}

extension LockHolder {
    /// Watches the lock and returns the reason as soon as it is lost.
    func loss(retries: Int) async -> String {
        var index: UInt64 = 0
        var failures = 0
        while !Task.isCancelled {
            do {
                let seen = try await self.isHeld(after: index)
                if !seen.held { return "another session may hold it now" }
                index = BlockingQuery.index(after: index, answered: seen.index)
                failures = 0
            } catch {
                failures += 1
                if failures > retries {
                    return "it could not be watched: \(error)"
                }
                try? await Task.sleep(for: .seconds(1))
            }
        }
        return "given up"
    }
}

/// The requests that locks consist of. They are retried, because the cluster may have no leader for short times while a
/// client waits for a lock.
struct LockStore: Sendable {
    var client: APIClient
    var session: String
    /// The maximum number of consecutive failures that are retried, with one second between them.
    var retries: Int
    /// True if the server must not drop the leading slash of the keys.
    var isExact: Bool = false

    struct Entries {
        var all: [KVRow]
        var index: UInt64
        subscript(key: String) -> KVRow? { self.all.first { $0.Key.utf8.elementsEqual(key.utf8) } }
    }

    private static let wait = 15

    private var flags: [(String, String?)] { self.isExact ? [("exact", nil)] : [] }

    private func path(_ key: String) -> String { "/v1/kv/" + PercentEncoding.of(key, keeping: "/") }

    /// Reads the key, or with `recurse` all keys with this prefix. If `index` is not 0, waits up to 15 s for a change after it.
    func entries(_ key: String, recurse: Bool, after index: UInt64) async throws -> Entries {
        var query: [(String, String?)] = [("consistent", nil)] + self.flags
        if recurse { query.append(("recurse", nil)) }
        if index > 0 { query += [("index", "\(index)"), ("wait", "\(Self.wait)s")] }
        let answer = try await self.client.send(
            .GET, self.path(key), query: query, timeout: .seconds(Int64(Self.wait) + 11))
        if answer.status == 404 { return Entries(all: [], index: answer.index) }
        try answer.demandSuccess(failing: "failed to read lock")
        return Entries(all: try answer.decoded([KVRow].self), index: answer.index)
    }

    /// Writes or deletes a key. Returns false if the condition in `query` was not met.
    func write(
        _ method: HTTPVerb, _ key: String, _ query: [(String, String?)], _ body: [UInt8] = []
    ) async throws -> Bool {
        let answer = try await self.client.demand(
            method, self.path(key), query: query + self.flags, body: body, failing: "failed to write lock")
        return answer.text == "true"
    }

    /// Repeats `body` after failures that may be temporary. A ``LockRefusal`` is not repeated.
    func patiently<Value>(_ body: () async throws -> Value) async throws -> Value {
        var failures = 0
        while true {
            do {
                return try await body()
            } catch let failure as APIClientError where failures < self.retries {
                try Task.checkCancellation()
                if failure.refusal?.isFinal == true { throw failure }
                failures += 1
                try await Task.sleep(for: .seconds(1))
            }
        }
    }
}

/// The key is used for something other than this kind of lock, so waiting does not help.
struct LockRefusal: Error, CustomStringConvertible {
    var text: String
    var description: String { self.text }
}

/// A lock with one holder: the session acquires the key `PREFIX/.lock`.
struct KeyLock: LockHolder {
    var store: LockStore
    var key: String

    /// The flags with which Consul marks a lock's key.
    static let flags: UInt64 = 0x2ddc_cbc0_58a5_0c18

    func acquire(waits: @Sendable () -> Void) async throws -> LockGrant {
        var index: UInt64 = 0
        while true {
            let after = index
            let seen = try await self.store.patiently {
                try await self.store.entries(self.key, recurse: false, after: after)
            }
            try Task.checkCancellation()
            let entry = seen[self.key]
            if let entry, entry.Flags != Self.flags { throw LockRefusal(text: "Existing key does not match lock use") }
            if let holder = entry?.Session, !holder.isEmpty, holder != self.store.session {
                waits()
                Progress.note("\(self.key) is held by session \(holder); waiting")
                index = BlockingQuery.index(after: index, answered: seen.index)
                continue
            }
            if let grant = try await self.store.patiently({ try await self.tryAcquire() }) { return grant }
            waits()
            index = 0
            // The key was free, but the write was refused. Either the lock delay of the last holder is still running,
            // or another client was faster. The next read shows which.
            try await Task.sleep(for: .seconds(1))
        }
    }

    /// Returns nil when the lock is not available now.
    private func tryAcquire() async throws -> LockGrant? {
        guard
            try await self.store.write(.PUT, self.key, [("flags", "\(Self.flags)"), ("acquire", self.store.session)])
        else { return nil }
        let seen = try await self.store.entries(self.key, recurse: false, after: 0)
        guard let entry = seen[self.key], entry.Session == self.store.session else { return nil }
        return LockGrant(
            key: self.key, session: self.store.session, lockIndex: entry.LockIndex, fence: entry.ModifyIndex)
    }

    func isHeld(after index: UInt64) async throws -> (held: Bool, index: UInt64) {
        let seen = try await self.store.entries(self.key, recurse: false, after: index)
        return (seen[self.key]?.Session == self.store.session, seen.index)
    }

    func release() async throws {
        try await self.store.patiently {
            _ = try await self.store.write(
                .PUT, self.key, [("flags", "\(Self.flags)"), ("release", self.store.session)])
        }
    }

    func cleanUp() async throws -> Bool {
        let seen = try await self.store.entries(self.key, recurse: false, after: 0)
        guard let entry = seen[self.key] else { return true }
        if entry.Session?.isEmpty == false { return false }
        return try await self.store.write(.DELETE, self.key, [("cas", "\(entry.ModifyIndex)")])
    }
}
