import AccessPolicy
import ClusterAPI
import FoundationEssentials
import Units

/// The last known rights of tokens on a client agent, in a form for the disk. With them, an agent that starts while no server
/// answers goes on serving its programs and proxies. A token is known here only by its hash.
///
/// All times are nanoseconds since 1970.
public struct StoredCallers: Sendable {
    private struct Entry: Codable {
        /// `Caller.wire`.
        var caller: Data
        /// When a server has said so.
        var confirmed: UInt64
        /// Nil for the token of a proxy, which has precedence.
        var isOfClient: Bool?
        /// The token's end, as in `caller`.
        var expiration: UInt64?
        /// The last use by a proxy.
        var preferred: Instant?

        private enum CodingKeys: String, CodingKey { case caller, confirmed, isOfClient }
    }

    private static let entriesMax = 1_024
    /// Only the tokens of proxies are stored beyond this size of all rights.
    private static let bytesMax: Int = 8 << 20
    /// Unchanged rights are written again only this often during their lifetime: once an hour by default.
    private static let renewals: UInt64 = 24
    /// A token has precedence for this long after a proxy has used it. A connected proxy does so every 5 s.
    private static let precedence: Nanoseconds = .seconds(3600)

    private let lifetime: Nanoseconds
    private var entries: [String: Entry] = [:]
    private var proofsByHash: [String: TokenProof] = [:]
    /// The version increases whenever `bytes` must be written again.
    public private(set) var version: UInt64 = 0

    /// - Parameter lifetime: how long rights count after a server has confirmed them.
    public init(lifetime: Nanoseconds) { self.lifetime = lifetime }

    public init(lifetime: Nanoseconds, bytes: [UInt8]) throws {
        self.lifetime = lifetime
        for (hash, entry) in try JSONDecoder().decode([String: Entry].self, from: Data(bytes)) {
            guard let caller = Caller(wire: [UInt8](entry.caller)) else { continue }
            self.entries[hash] = entry
            self.entries[hash]?.expiration = caller.expiration
            self.proofsByHash[hash] = TokenProof(caller, secretHash: hash)
        }
    }

    public func bytes() throws -> [UInt8] { [UInt8](try JSONEncoder().encode(self.entries)) }

    /// The rights of a token, and how much longer they count. Nil for an unknown or expired token, and for rights that are too old.
    func caller(_ hash: String, at now: UInt64) -> (caller: Caller, proof: TokenProof?, rest: Nanoseconds)? {
        guard let entry = self.entries[hash], Self.age(of: entry, at: now) < self.lifetime.rawValue,
            let caller = Caller(wire: [UInt8](entry.caller)), !caller.isExpired(at: now)
        else { return nil }
        return (caller, self.proofsByHash[hash], Nanoseconds(self.lifetime.rawValue - Self.age(of: entry, at: now)))
    }

    func proof(_ hash: String) -> TokenProof? { self.proofsByHash[hash] }
    func isOfProxy(_ hash: String) -> Bool { self.entries[hash].map { $0.isOfClient == nil } ?? false }

    /// True if the token's rights have precedence, and need no renewal yet.
    func keeps(_ hash: String, at now: UInt64) -> Bool {
        self.entries[hash].map { $0.isOfClient == nil && !self.isDue($0, at: now) } ?? false
    }

    /// A server has told the rights of a token.
    mutating func put(_ caller: Caller, _ proof: TokenProof, _ hash: String, confirmed: UInt64, isOfProxy: Bool = false)
    {
        if caller.kind == .everybody { return self.remove(hash) }
        let isOfProxy: Bool = isOfProxy || self.isOfProxy(hash)
        if let entry = self.entries[hash] {
            let isSame: Bool = self.proofsByHash[hash] == proof && self.isOfProxy(hash) == isOfProxy
            if isSame, !self.isDue(entry, at: confirmed) { return }
        } else if !self.makeRoom(forProxy: isOfProxy, at: confirmed) {
            return
        }
        let preferred: Instant? = self.entries[hash]?.preferred
        self.entries[hash] = Entry(
            caller: Data(caller.wire), confirmed: confirmed, isOfClient: isOfProxy ? nil : true,
            expiration: caller.expiration, preferred: preferred)
        self.proofsByHash[hash] = proof
        self.version += 1
    }

    mutating func noteProxy(_ hash: String, at now: Instant) {
        if self.isOfProxy(hash) { self.entries[hash]?.preferred = now }
    }

    /// Removes the rights that have ended, and takes the precedence from the tokens of proxies that have gone.
    mutating func tidy(at moment: KnownCallers.Moment) {
        for (hash, entry) in self.entries {
            if Self.age(of: entry, at: moment.wallTime) >= self.lifetime.rawValue
                || entry.expiration ?? .max <= moment.wallTime
            {
                self.remove(hash)
            } else if let preferred = entry.preferred {
                guard moment.now.since(preferred) >= Self.precedence else { continue }
                self.entries[hash]?.isOfClient = true
                self.entries[hash]?.preferred = nil
                self.version += 1
            } else {
                // The file does not say when a proxy was there, so its time begins now.
                self.noteProxy(hash, at: moment.now)
            }
        }
    }

    mutating func remove(_ hash: String) {
        if self.entries.removeValue(forKey: hash) == nil { return }
        self.proofsByHash[hash] = nil
        self.entries.releaseSpareRoom()
        self.proofsByHash.releaseSpareRoom()
        self.version += 1
    }

    var proofs: [TokenProof] { Array(self.proofsByHash.values) }

    /// A server has said that these tokens have ended or have other rights.
    mutating func forget(_ proofs: Set<TokenProof>) {
        for (hash, proof) in self.proofsByHash where proofs.contains(proof) { self.remove(hash) }
    }

    /// The entry that was confirmed longest ago gives way; among those of proxies, the one that was used longest ago.
    /// A client's token does not replace one that is in use. Otherwise many tokens would keep the disk busy.
    private mutating func makeRoom(forProxy: Bool, at now: UInt64) -> Bool {
        if self.entries.count < Self.entriesMax,
            forProxy || self.entries.values.reduce(0, { $0 + $1.caller.count }) < Self.bytesMax
        {
            return true
        }
        func rank(_ entry: Entry) -> (Int, Instant, UInt64) {
            let isNeeded: Bool = entry.isOfClient == nil && Self.age(of: entry, at: now) < self.lifetime.rawValue
            return isNeeded ? (1, entry.preferred ?? .start, entry.confirmed) : (0, .start, entry.confirmed)
        }
        guard let (hash, oldest) = self.entries.min(by: { rank($0.value) < rank($1.value) }),
            forProxy || (rank(oldest).0 == 0 && self.isDue(oldest, at: now))
        else { return false }
        self.remove(hash)
        // A small entry may have freed too few bytes.
        return self.makeRoom(forProxy: forProxy, at: now)
    }

    private func isDue(_ entry: Entry, at now: UInt64) -> Bool {
        Self.age(of: entry, at: now) >= self.lifetime.rawValue / Self.renewals
    }

    /// Time counts in both directions, so that a clock that was set far back does not keep rights alive.
    private static func age(of entry: Entry, at now: UInt64) -> UInt64 {
        max(now, entry.confirmed) - min(now, entry.confirmed)
    }
}
