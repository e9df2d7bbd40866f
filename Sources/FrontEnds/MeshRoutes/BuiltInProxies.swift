import Synchronization

/// The built-in proxies that run. Each always has a blocking query for its rules open, and names itself there.
final class BuiltInProxies: Sendable {
    private let queries: Mutex<[String: Int]> = Mutex([:])

    func contains(_ id: String) -> Bool { self.queries.withLock { $0[id] != nil } }

    func began(_ id: String) { self.queries.withLock { $0[id, default: 0] += 1 } }

    func ended(_ id: String) {
        self.queries.withLock { queries in
            let left: Int = queries[id, default: 1] - 1
            queries[id] = left > 0 ? left : nil
        }
    }
}
