import Synchronization

/// The tokens that a client agent has passed on, and that its server has refused. Unverified tokens of an address share one
/// rate. Without this record, a program that repeats a wrong token would keep each new one from its first request.
public final class RefusedTokens: Sendable {
    private static let countMax: Int = 1024
    /// Only hashes, because a token may be long.
    private let hashes: Mutex<Set<Int>> = Mutex([])

    public init() {}

    public func insert(_ token: String) {
        self.hashes.withLock { hashes in
            if hashes.count == Self.countMax { hashes.removeAll() }
            hashes.insert(token.hashValue)
        }
    }

    public func contains(_ token: String) -> Bool { self.hashes.withLock { $0.contains(token.hashValue) } }
}
