import AccessPolicy
import FoundationEssentials
import Synchronization
import Units

/// The last known rights of the tokens of a client agent's proxies, in a form for the disk. With them, an agent that
/// starts while no server answers can configure its proxies. A token is known here only by its hash.
///
/// All times are nanoseconds since 1970.
package final class StoredCallers: Sendable {
    private struct Entry: Codable {
        /// `Caller.wire`.
        var caller: Data
        /// When a server has said so.
        var confirmed: UInt64
    }

    /// The entry that was confirmed longest ago gives way.
    private static let entriesMax = 1_024
    /// Unchanged rights are written again only this often during their lifetime: once an hour by default.
    private static let renewals: UInt64 = 24

    private let lifetime: Nanoseconds
    private let entries: Mutex<[String: Entry]>
    private let notice: AsyncStream<Void>.Continuation
    /// Has an element when `bytes` must be written again.
    package let changes: AsyncStream<Void>

    /// - Parameter lifetime: how long rights count after a server has confirmed them.
    package init(lifetime: Nanoseconds) {
        self.lifetime = lifetime
        self.entries = Mutex([:])
        (self.changes, self.notice) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    }

    package func bytes() throws -> [UInt8] { [UInt8](try JSONEncoder().encode(self.entries.withLock { $0 })) }

    package func restore(_ bytes: [UInt8]) throws {
        let stored = try JSONDecoder().decode([String: Entry].self, from: Data(bytes))
        self.entries.withLock { $0 = stored }
    }

    /// Ends `changes`, after the element that it may still have.
    package func finish() { self.notice.finish() }

    /// Nil for an unknown or expired token, and for rights that are too old.
    func caller(of secret: String, at now: UInt64) -> Caller? {
        let key = TokenProof.hash(ofSecret: secret)
        guard let entry = self.entries.withLock({ $0[key] }), Self.age(of: entry, at: now) < self.lifetime.rawValue,
            let caller = Caller(wire: [UInt8](entry.caller)), !caller.isExpired(at: now)
        else { return nil }
        return caller
    }

    /// Does nothing if the token is stored already.
    func add(_ caller: Caller, of secret: String, confirmed: UInt64) {
        if caller.kind == .everybody { return }
        let key = TokenProof.hash(ofSecret: secret)
        self.entries.withLock { entries in
            if entries[key] != nil { return }
            if entries.count >= Self.entriesMax,
                let oldest = entries.min(by: { $0.value.confirmed < $1.value.confirmed })
            {
                entries[oldest.key] = nil
            }
            entries[key] = Entry(caller: Data(caller.wire), confirmed: confirmed)
            self.notice.yield()
        }
    }

    /// A server has told the rights of a token. Does nothing if the token is not stored.
    /// - Parameter isNewest: false if they may have changed again since.
    func update(_ caller: Caller, of secret: String, confirmed: UInt64, isNewest: Bool) {
        let key = TokenProof.hash(ofSecret: secret)
        self.entries.withLock { entries in
            guard let entry = entries[key] else { return }
            let wire = Data(caller.wire)
            if wire == entry.caller, Self.age(of: entry, at: confirmed) < self.lifetime.rawValue / Self.renewals {
                return
            }
            if wire == entry.caller, !isNewest { return }
            entries[key] = isNewest ? Entry(caller: wire, confirmed: confirmed) : nil
            self.notice.yield()
        }
    }

    func remove(_ secret: String) {
        let key = TokenProof.hash(ofSecret: secret)
        if self.entries.withLock({ $0.removeValue(forKey: key) }) != nil { self.notice.yield() }
    }

    var proofs: [TokenProof] { self.entries.withLock { $0 }.compactMap(Self.proof) }

    /// A server has said that these tokens have ended or have other rights.
    func forget(_ proofs: Set<TokenProof>) {
        self.entries.withLock { entries in
            let kept = entries.filter { !(Self.proof($0.key, $0.value).map(proofs.contains) ?? false) }
            if kept.count < entries.count { self.notice.yield() }
            entries = kept
        }
    }

    private static func proof(_ key: String, _ entry: Entry) -> TokenProof? {
        Caller(wire: [UInt8](entry.caller)).map { TokenProof($0, secretHash: key) }
    }

    /// It counts in both directions, so that a clock that was set far back does not keep rights alive.
    private static func age(of entry: Entry, at now: UInt64) -> UInt64 {
        max(now, entry.confirmed) - min(now, entry.confirmed)
    }
}
