import ClusterAPI
import Registry
import Synchronization
import Units

// The history of a running server changes only by a restore.
extension Server {
    struct Restores {
        /// The index of the last one that is known. Nil before the first look: what was before this start is no news.
        var index: UInt64?
        var last: NewHistory?
        var observers: [@Sendable () -> Void] = []
    }

    /// A query that a restore has woken must know of it at once. So this looks at the state.
    public var newHistory: NewHistory? {
        self.noticeRestore()
        return self.restores.withLock { $0.last }
    }

    public func observeHistory(_ observer: @escaping @Sendable () -> Void) {
        self.restores.withLock { $0.observers.append(observer) }
    }

    func noticeRestore() {
        guard let view = self.currentView else { return }
        let (index, start): (UInt64, UInt64) = view.reading {
            ($0.restoreIndex, self.lastIndexAtStart.rawValue &+ $0.shownIndex &- $0.appliedIndex.rawValue)
        }
        let observers: [@Sendable () -> Void] = self.restores.withLock { restores in
            // A restore may come before the first look, and after the observers have read the state.
            if restores.index == nil, index > start {
                restores.index = index
                return restores.observers
            }
            let known: UInt64 = restores.index ?? index
            restores.index = max(known, index)
            guard index > known else { return [] }
            restores.last = NewHistory(noticed: self.surroundings.now())
            return restores.observers
        }
        for observer in observers { observer() }
    }
}
