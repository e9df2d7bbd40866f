import PersistentMap
import Protocol
import SwiftProtobuf
import Units

/// One line of an order to erase old values: the kind of a record, `exact` or `prefix`, and its name in Base64.
public struct ErasedName: Sendable {
    public let kind: String
    public let name: ByteKey
    public let isPrefix: Bool

    /// The kind of the documents with such orders.
    public static let documentKind: String = "erasure"

    /// Skips all other lines.
    public static func all(in order: Document) -> [ErasedName] {
        String(decoding: order.body, as: UTF8.self).split(separator: "\n").compactMap { line in
            let words: [Substring] = line.split(separator: " ", omittingEmptySubsequences: false)
            guard words.count == 3, let name = try? Base64.decode(String(words[2])) else { return nil }
            return ErasedName(kind: String(words[0]), name: ByteKey(name), isPrefix: words[1] == "prefix")
        }
    }
}

extension Registry {
    /// The feature level from which an erasure drops the kept results that have an old value of its keys, and an unfinished restore.
    public static let erasingLevel: UInt32 = 8

    /// True if the kept result of a transaction has an old value of a key that this order names. Also true during an
    /// unfinished restore, whose pieces may have any value.
    public func hasRemains(erasedBy order: Document) -> Bool {
        self.staging != nil || !self.results(erasedBy: order).isEmpty
    }

    /// Call it after a document was written. A repetition of such a transaction is answered "forgotten", and not applied again.
    mutating func obeyErasure(in document: Document) {
        guard document.kind == ErasedName.documentKind, self.featureLevel >= Self.erasingLevel else { return }
        self.forget(self.results(erasedBy: document))
        self.staging = nil
    }

    /// A copy for a backup. A restore reads neither results nor the pieces of another restore, and an erasure can't tell which
    /// backups have an old value in them.
    public var withoutRemains: Registry {
        var copy: Registry = self
        copy.forget(self.keptResults { _ in true })
        copy.staging = nil
        return copy
    }

    private mutating func forget(_ keys: [ResultKey]) {
        for key in keys {
            self.largeResultBytes -= self.results.get(key)?.largeBytes ?? 0
            self.loadResult(key, .tooLarge)
        }
    }

    private func results(erasedBy order: Document) -> [ResultKey] {
        let names: [ErasedName] = ErasedName.all(in: order).filter { $0.kind == "key" }
        return self.keptResults { pair in
            let key = ByteKey(pair.key.array)
            return names.contains { $0.isPrefix ? key.hasPrefix($0.name) : key == $0.name }
                && self.kvEntry(key).value?.value != pair.value.array
        }
    }

    /// The kept results of transactions that have the value of a chosen key.
    private func keptResults(where isChosen: (LogKVPair) -> Bool) -> [ResultKey] {
        var found: [ResultKey] = []
        for (key, hashed) in self.results.rows {
            guard case .encoded(let bytes) = hashed.row, let result = try? LogResult(serializedBytes: bytes) else {
                continue
            }
            if result.txn.rows.contains(where: { !$0.kv.value.isEmpty && isChosen($0.kv) }) { found.append(key) }
        }
        return found
    }
}
