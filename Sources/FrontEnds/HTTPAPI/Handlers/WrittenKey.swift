import AccessPolicy
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import SwiftProtobuf
import Units

/// The key or prefix that a write changes. `docs/reference/key-names.md` has the rules as a table.
struct WrittenKey {
    private(set) var name: ByteKey
    /// The other key that the same path leads to as soon as `name` is deleted.
    private(set) var afterRemoval: ByteKey?
    /// The other name under which a request with the same path may create the key at this moment.
    private(set) var rival: ByteKey?

    init(_ put: LogKVPut, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError) {
        self.name = ByteKey(Array(request.rest))
        guard let spelling = Self.spelling(api, request), !spelling.isOfOlderLockCommand(put) else { return }
        guard Self.mayWrite(spelling.written, request) else {
            if spelling.policy == .clean || !spelling.leavesDirectory { self.name = spelling.clean }
            return
        }
        let registry: Registry = try await api.view(.default).registry
        let isClean: Bool = spelling.reachesCleanKey(put, in: registry)
        if spelling.policy == .auto, spelling.kind == .leadingSlash,
            [spelling.written, spelling.clean].allSatisfy({ registry.modifyIndex(ofKey: $0) == nil })
        {
            self.rival = isClean ? spelling.written : spelling.clean
        }
        guard isClean else { return }
        if registry.modifyIndex(ofKey: spelling.written) == nil {
            self.name = spelling.clean
        } else {
            self.afterRemoval = spelling.clean
        }
    }

    init(_ delete: LogKVDelete, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError) {
        self.name = ByteKey(Array(request.rest))
        guard let spelling = Self.spelling(api, request), spelling.mayReachCleanKey(delete) else { return }
        if Self.mayWrite(spelling.written, request) {
            let view: ReadView = try await api.view(.default)
            if view.reading({ spelling.meansWrittenKey(delete, in: $0) }) { return }
        }
        self.name = spelling.clean
    }

    /// Nil if only the written name can be changed.
    private static func spelling(_ api: HTTPAPI, _ request: APIRequest) -> KeySpelling? {
        guard let spelling = KeySpelling(request, api.settings.keyNames), spelling.kind != .url,
            !spelling.clean.isEmpty, self.mayWrite(spelling.clean, request)
        else { return nil }
        return spelling
    }

    private static func mayWrite(_ key: ByteKey, _ request: APIRequest) -> Bool {
        request.caller.permits(.init(.write, .key, .named(key)))
    }

    /// Locks `name` only while it exists, or while `rival` does not. Otherwise two sessions could hold the lock, one under
    /// each name.
    /// - Returns: nil if the key is gone.
    func acquire(_ put: LogKVPut, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> Bool? {
        var (existing, lock): (LogTxnOp, LogTxnOp) = (LogTxnOp(), LogTxnOp())
        (existing.kv.verb, existing.kv.key) = (.kvGet, put.key)
        if let rival { (existing.kv.verb, existing.kv.key) = (.kvCheckNotExists, .init(rival.bytes)) }
        (lock.kv.verb, lock.kv.key, lock.kv.session) = (.kvLock, put.key, put.session)
        (lock.kv.value, lock.kv.flags) = (put.value, put.flags)
        let errors: [LogTxnError] = try await api.propose(.with { $0.txn.ops = [existing, lock] }, request).txn.errors
        guard let error = errors.first else { return true }
        if error.opIndex == 0 { return self.rival == nil ? nil : false }
        if try await api.view(.default).reading({ $0.session(put.session).value != nil }) { return false }
        throw APIError(500, error.what)
    }
}

extension KeySpelling {
    private static var semaphoreFlags: UInt64 { 0xe0f6_9a2b_aa41_4de0 }
    /// Bounds the lookups for one name.
    private static var deepestDirectory: Int { 32 }

    fileprivate var leavesDirectory: Bool { self.parts.contains { $0.elementsEqual("..".utf8) } }

    /// `lock ./jobs` and `lock -n 2 /` of 0.3.0 look for their keys under the written names. Later versions lock those, too.
    fileprivate func isOfOlderLockCommand(_ put: LogKVPut) -> Bool {
        guard put.flags == Self.semaphoreFlags else {
            return self.hasDots && put.mode == .putAcquire && self.parts.last?.elementsEqual(".lock".utf8) == true
        }
        return self.hasDots || self.kind == .leadingSlash && self.parts.count == 2
    }

    /// Where a put goes while no key has the written name.
    fileprivate func reachesCleanKey(_ put: LogKVPut, in registry: Registry) -> Bool {
        if self.policy == .clean { return true }
        guard let entry = registry.kvEntry(self.clean).value else {
            return self.kind == .leadingSlash && !self.isInWrittenTree(registry, isNew: true)
        }
        // An index or a session is about the key that a read finds, and can't match another one by accident.
        if put.mode == .putCas || put.mode == .putRelease { return true }
        let isHeld: Bool = !entry.session.isEmpty
        switch self.kind {
        case .leadingSlash: return isHeld || put.mode == .putAcquire || !self.isInWrittenTree(registry)
        case .emptyPart: return true
        case .dotsOrEscapes, .url: return isHeld && put.mode == .putAcquire
        }
    }

    /// True for `a//b` and `./a/b`. The clean name has all their named parts, and ends with the same one.
    private var isOnlyJoinedLoosely: Bool {
        if self.kind == .emptyPart { return true }
        return self.hasDots && !self.leavesDirectory && self.parts.last?.elementsEqual(".".utf8) == false
    }

    fileprivate func mayReachCleanKey(_ delete: LogKVDelete) -> Bool {
        guard self.policy == .clean else {
            if self.kind == .leadingSlash || delete.mode == .deleteCas { return true }
            // `shop/$BRANCH/db/` with an empty variable must not reach another tree.
            return delete.mode != .deleteTree && self.isOnlyJoinedLoosely
        }
        // `a//` and `a/..` must not delete more than they name.
        return delete.mode != .deleteTree || !self.hasDots && !self.written.bytes.suffix(2).elementsEqual("//".utf8)
    }

    fileprivate func meansWrittenKey(_ delete: LogKVDelete, in registry: Registry) -> Bool {
        func exists(_ name: ByteKey, after index: UInt64 = 0) -> Bool {
            guard delete.mode == .deleteTree else { return registry.modifyIndex(ofKey: name) ?? 0 > index }
            return registry.hasKey(below: name) { $0.modifyIndex > index }
        }
        if exists(self.written) { return true }
        if self.policy == .clean || delete.mode == .deleteCas { return false }
        // A repeated delete must not go on to the other name.
        if let index = registry.deletionIndex(ofKey: self.written), !exists(self.clean, after: index) { return true }
        return self.kind == .leadingSlash && self.isInWrittenTree(registry)
    }

    /// True if the nearest directory with other keys has them under the leading slash. Its list shows only those.
    private func isInWrittenTree(_ registry: Registry, isNew: Bool = false) -> Bool {
        let bytes: [UInt8] = Array(self.written.bytes)
        let ends: [Int] = bytes.indices.filter { bytes[$0] == Self.slash }
        for end in ends.prefix(Self.deepestDirectory).reversed() {
            // All programs share the root, so its other keys say nothing about one that exists.
            if end == 0, !isNew { return false }
            let hasNeighbour: Bool = registry.hasKey(below: ByteKey(Array(bytes[...end]))) {
                $0.key != self.written && (end > 0 || $0.flags != Self.semaphoreFlags)
                    && Self.hasOnlyLeadingSlash($0.key)
            }
            if hasNeighbour { return true }
            if registry.hasKey(below: ByteKey(Array(bytes[...end].dropFirst())), where: { _ in true }) { return false }
        }
        return false
    }
}
