/// One operation in a format that all models can read and that fits on one line of JSON. Load generators and chaos
/// tests write these records, and a check reads them.
public struct HistoryRecord: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case get, put, delete, cas, deleteCAS
        case add, read
        case acquire, release, invalidate, inspect, fencedWrite
        /// A read of two keys that are written together. `names` contains both values.
        case pairRead
        /// `append` is a key that one client writes once. `survey` lists the keys that a server has at the end (`names`).
        case append, survey
        /// `count` increments a counter. `total` is the counter's value on a server at the end (`result`).
        case count, total
        /// A stale read, which guarantees only the order. `view` identifies one connection to one server.
        case staleGet
        /// A blocking query for changes after `index`.
        case watch
        /// A session (`key`) was found to be gone at `returned`, although nobody had ended it. `call` is the time of
        /// its creation or last renewal, and `index` is its TTL in nanoseconds.
        case sessionLost
        /// An injected fault that lasted from `call` to `returned`. `key` describes it.
        case fault
        /// The restore of a backup: the backup began at `call`, and the restore was complete at `returned`.
        case restore
    }

    public var client: Int
    public var key: String
    public var kind: Kind
    public var call: UInt64
    /// Nil when the outcome is unknown.
    public var returned: UInt64?
    /// The written value of `put` and `cas`. For `add`, the element as a decimal number.
    public var value: String?
    /// The expected ModifyIndex of `cas` and `deleteCAS`, or the token of `fencedWrite`.
    public var index: UInt64?
    public var session: String?
    /// Whether a write succeeded.
    public var ok: Bool?
    /// The result of `get`, or the holder of the lock; nil for none.
    public var result: String?
    /// The ModifyIndex that was read or assigned, or the LockIndex that was read.
    public var resultIndex: UInt64?
    public var elements: [UInt64]?
    /// The two values of `pairRead`, each empty if its key does not exist; or the keys of `survey`.
    public var names: [String]?
    /// What was read: the connection of `staleGet`, or the server of `survey`, `total` and `watch`.
    public var view: String?
    /// The value of `X-Consul-Index` in the response to `watch`.
    public var seenIndex: UInt64?
    /// See `HistoryOperation.position`.
    public var position: UInt64?

    public init(client: Int, key: String, kind: Kind, call: UInt64, returned: UInt64? = nil) {
        self.client = client
        self.key = key
        self.kind = kind
        self.call = call
        self.returned = returned
    }
}

extension HistoryRecord {
    /// This record for the key/value model. Nil when the kind belongs to another model or a field is missing.
    public var register: HistoryOperation<KVRegister.Input, KVRegister.Output>? {
        let input: KVRegister.Input
        switch self.kind {
        case .get: input = .get
        case .pairRead:
            guard self.returned == nil || self.names?.count == 2 else { return nil }
            input = .get
        case .put:
            guard let value = self.value else { return nil }
            input = .put(value)
        case .delete: input = .delete
        case .cas:
            guard let value = self.value, let index = self.index else { return nil }
            input = .cas(index: index, value: value)
        case .deleteCAS:
            guard let index = self.index else { return nil }
            input = .deleteCAS(index: index)
        case .add, .read, .acquire, .release, .invalidate, .inspect, .fencedWrite, .append, .survey, .count, .total,
            .staleGet, .watch, .sessionLost, .fault, .restore:
            return nil
        }
        let output: KVRegister.Output? =
            switch self.kind {
            case .get: .value(self.result, index: self.resultIndex ?? 0)
            case .pairRead: .value(self.resultIndex == nil ? nil : self.names?.first, index: self.resultIndex ?? 0)
            default: self.ok.map { .done($0, index: self.resultIndex) }
            }
        return self.operation(input, output)
    }

    /// This record for the set model. Nil when the kind belongs to another model or a field is missing.
    public var appendSet: HistoryOperation<AppendSet.Input, AppendSet.Output>? {
        switch self.kind {
        case .add:
            guard let element = self.value.flatMap(UInt64.init) else { return nil }
            return self.operation(.add(element), self.ok == true ? .added : nil)
        case .read: return self.operation(.read, self.elements.map { .elements($0) })
        default: return nil
        }
    }

    /// This record for the lock model. Nil when the kind belongs to another model or a field is missing.
    public var lock: HistoryOperation<FencedLock.Input, FencedLock.Output>? {
        let token = self.kind == .acquire ? self.resultIndex : nil
        let done = self.ok.map { FencedLock.Output.done($0, token: token) }
        switch self.kind {
        case .inspect: return self.operation(.inspect, .holder(session: self.result, lockIndex: self.resultIndex ?? 0))
        case .acquire: return self.session.flatMap { self.operation(.acquire(session: $0), done) }
        case .release: return self.session.flatMap { self.operation(.release(session: $0), done) }
        case .invalidate: return self.session.flatMap { self.operation(.invalidate(session: $0), done) }
        case .fencedWrite:
            guard let session = self.session, let index = self.index else { return nil }
            return self.operation(.fencedWrite(session: session, lockIndex: index), done)
        default: return nil
        }
    }

    private func operation<Input, Output>(_ input: Input, _ output: Output?) -> HistoryOperation<Input, Output> {
        let isRead = [.get, .pairRead, .read, .inspect].contains(self.kind)
        return HistoryOperation(
            client: self.client, key: self.key, call: self.call, returned: self.returned, input: input,
            output: self.returned == nil ? nil : output, position: self.position, isRead: isRead)
    }
}

/// An error in a history file.
public enum HistoryError: Error, Equatable, CustomStringConvertible {
    /// Line numbers start at 1.
    case badLine(Int, reason: String)

    public var description: String {
        switch self {
        case .badLine(let line, let reason): "history line \(line): \(reason)"
        }
    }
}
