import Cryptography
import Registry
import Units

/// Finds a client that bypasses Serai while others write the same keys through Serai.
///
/// A server reads each key before it passes a write on. A value that no server has passed on is from such a client.
public struct KeyValues: Sendable, Codable {
    private struct Replaced: Sendable, Codable, Hashable {
        var key: [UInt8]
        var digest: UInt64
        var index: UInt64
    }

    private var passed: Set<UInt64> = []
    /// Another server may have passed these on.
    private var replaced: Set<Replaced> = []

    public init() {}

    public var count: Int { self.passed.count + self.replaced.count }

    public mutating func notePassed(_ value: [UInt8], of key: [UInt8]) { self.passed.insert(Self.digest(key, value)) }

    /// Notes what Consul had right before a write.
    public mutating func noteFound(_ value: [UInt8], of key: [UInt8], modifiedAt index: UInt64) {
        let digest: UInt64 = Self.digest(key, value)
        if !self.passed.contains(digest) { self.replaced.insert(Replaced(key: key, digest: digest, index: index)) }
    }

    public mutating func add(_ other: KeyValues) {
        self.passed.formUnion(other.passed)
        self.replaced.formUnion(other.replaced)
    }

    /// The keys that have got a value from elsewhere after `since`, which is Consul's index of `old`.
    public func bypassed(from old: Registry, at since: UInt64, to new: Registry) -> Set<ByteKey> {
        let last: [Replaced] = new.allKeys.filter { $0.modifyIndex > since }.map {
            Replaced(key: $0.key.bytes, digest: Self.digest($0.key.bytes, $0.value), index: $0.modifyIndex)
        }
        let unknown: [Replaced] = (last + self.replaced).filter { $0.index > since && !self.passed.contains($0.digest) }
        // The end of a session gives its keys a new index, and keeps their values.
        let changed: [Replaced] = unknown.filter { found in
            old.kvEntry(ByteKey(found.key)).value.map { Self.digest(found.key, $0.value) } != found.digest
        }
        return Set(changed.map { ByteKey($0.key) })
    }

    private static func digest(_ key: [UInt8], _ value: [UInt8]) -> UInt64 {
        var hash: SHA256 = .init()
        withUnsafeBytes(of: UInt64(key.count).bigEndian) { hash.update($0) }
        for part in [key, value] { part.withUnsafeBytes { hash.update($0) } }
        return hash.finalize().bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}
