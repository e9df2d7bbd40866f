import AccessPolicy
import ClusterAPI
import PersistentMap
import Registry
import Units

/// Finds the watched tokens of a server that need another look, so that the work follows the changes and not the watches.
/// A token is named here as its requests have sent it.
public struct WatchedTokens {
    private var callers: [String: (accessor: String, end: UInt64?)] = [:]
    private var byAccessor: [String: String] = [:]
    private var byEnd: PersistentMap<TokenPlace, Bool> = PersistentMap()
    /// The tokens whose rights are unknown, or depend on more than the state.
    private var unsettled: Set<String> = []
    private var changes: DocumentChanges = .init(kind: AccessToken.kind)
    /// The indexes of the last changes that may concern every token.
    private var shared: [UInt64] = []

    public init() {}

    /// Removes and returns the tokens that need a look. Call `note` for each that is still watched.
    /// - Parameters:
    ///   - touched: the tokens that have got a watch, or lost their last, since the last call.
    ///   - now: in nanoseconds since 1970.
    /// - Returns: nil if all need one.
    public mutating func takeDue(_ touched: Set<String>, in registry: Registry, at now: UInt64) -> Set<String>? {
        let changed: [Document] = self.changes.take(from: registry).old
        let shared: [UInt64] = [registry.sharedAccessIndex, registry.restoreIndex]
        defer { (self.shared, self.unsettled) = (shared, []) }
        guard shared == self.shared else {
            (self.callers, self.byAccessor, self.byEnd) = ([:], [:], PersistentMap())
            return nil
        }
        let due: Set<String> = touched.union(self.unsettled).union(changed.compactMap { self.byAccessor[$0.name] })
            .union(self.byEnd.prefix { $0.key.number <= now }.map(\.key.name))
        for token in due {
            guard let caller = self.callers.removeValue(forKey: token) else { continue }
            self.byAccessor[caller.accessor] = nil
            if let end = caller.end { self.byEnd.remove(TokenPlace(number: end, name: token)) }
        }
        self.callers.releaseSpareRoom()
        self.byAccessor.releaseSpareRoom()
        return due
    }

    /// - Parameter caller: from the state of the last `takeDue` or a later one. Nil if that does not know the token.
    public mutating func note(_ token: String, _ caller: Caller?) {
        guard let caller, caller.kind == .token, !token.isEmpty, self.byAccessor[caller.accessor] == nil else {
            self.unsettled.insert(token)
            return
        }
        self.callers[token] = (caller.accessor, caller.expiration)
        self.byAccessor[caller.accessor] = token
        if let end = caller.expiration { self.byEnd.set(TokenPlace(number: end, name: token), true) }
    }
}
