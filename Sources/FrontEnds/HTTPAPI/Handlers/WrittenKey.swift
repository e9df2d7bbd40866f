import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import SwiftProtobuf
import Units

/// The key or prefix that a write changes. It is the one that a read of the same path finds.
struct WrittenKey {
    let name: ByteKey
    /// Not nil if `name` is not clean. The same path leads to this key as soon as `name` is deleted.
    private(set) var afterRemoval: ByteKey?

    init(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) {
        let written: ByteKey = ByteKey(Array(request.rest))
        let isTree: Bool = request.method == .delete && request.query.has("recurse")
        func isPermitted(_ key: ByteKey) -> Bool { request.caller.permits(.init(.write, .key, .named(key))) }
        guard let clean = request.cleanKey, !clean.isEmpty, isPermitted(clean),
            !isTree || Self.namesSameTree(Array(request.rest), Array(clean.bytes)),
            !request.rest.contains("://".utf8)
        else {
            self.name = written
            return
        }
        let view: ReadView = try await api.view(.default)
        let exists: Bool = view.reading {
            isTree ? !$0.kvEntries(prefix: written).value.isEmpty : $0.modifyIndex(ofKey: written) != nil
        }
        (self.name, self.afterRemoval) = exists && isPermitted(written) ? (written, clean) : (clean, nil)
    }

    /// `a//` and `a/..` must not delete more than they name. The first is often `a/$NAME/` without a name.
    private static func namesSameTree(_ written: [UInt8], _ clean: [UInt8]) -> Bool {
        let slash: UInt8 = UInt8(ascii: "/")
        return written.suffix(2) != [slash, slash] && written.split(separator: slash) == clean.split(separator: slash)
    }

    /// Locks `name` only while it exists. Otherwise two sessions could hold the lock, one under each name.
    /// - Returns: nil if the key is gone.
    func acquire(_ put: LogKVPut, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> Bool? {
        var (existing, lock): (LogTxnOp, LogTxnOp) = (LogTxnOp(), LogTxnOp())
        (existing.kv.verb, existing.kv.key) = (.kvGet, put.key)
        (lock.kv.verb, lock.kv.key, lock.kv.session) = (.kvLock, put.key, put.session)
        (lock.kv.value, lock.kv.flags) = (put.value, put.flags)
        let errors: [LogTxnError] = try await api.propose(.with { $0.txn.ops = [existing, lock] }, request).txn.errors
        guard let error = errors.first else { return true }
        if error.opIndex == 0 { return nil }
        if try await api.view(.default).reading({ $0.session(put.session).value != nil }) { return false }
        throw APIError(500, error.what)
    }
}
