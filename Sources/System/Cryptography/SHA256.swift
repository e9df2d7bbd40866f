internal import COpenSSL

/// SHA-256 (FIPS 180-4), in pieces or at once. It is a value, so a copy can continue separately. It allocates no heap memory.
public struct SHA256: Sendable {
    private typealias Words = (
        UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64
    )

    /// The content of OpenSSL's SHA256_CTX as plain numbers. So modules that store a hash in a property do not need
    /// OpenSSL's headers.
    private var words: Words = (0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)

    public init() { self.withContext { _ = SHA256_Init($0) } }

    public mutating func update(_ bytes: UnsafeRawBufferPointer) {
        self.withContext { _ = SHA256_Update($0, bytes.baseAddress, bytes.count) }
    }

    public mutating func update(_ bytes: some Sequence<UInt8>) {
        let isDone: Void? = bytes.withContiguousStorageIfAvailable { self.update(UnsafeRawBufferPointer($0)) }
        if isDone == nil { Array(bytes).withUnsafeBytes { self.update($0) } }
    }

    /// The hash of all data so far. More data may follow.
    public func finalize() -> Digest {
        var copy = self
        var digest = Digest()
        digest.withMutableBytes { output in
            copy.withContext { _ = SHA256_Final(output.baseAddress?.assumingMemoryBound(to: UInt8.self), $0) }
        }
        return digest
    }

    public static func hash(_ bytes: some Sequence<UInt8>) -> Digest {
        var hash = SHA256()
        hash.update(bytes)
        return hash.finalize()
    }

    private mutating func withContext(_ body: (UnsafeMutablePointer<SHA256_CTX>?) -> Void) {
        withUnsafeMutableBytes(of: &self.words) { body($0.baseAddress?.assumingMemoryBound(to: SHA256_CTX.self)) }
    }

    public struct Digest: Sendable, Hashable {
        public static let count = 32
        private var words = InlineWords()

        private struct InlineWords: Hashable {
            var first: UInt64 = 0
            var second: UInt64 = 0
            var third: UInt64 = 0
            var fourth: UInt64 = 0
        }

        public var bytes: [UInt8] { self.withUnsafeBytes { Array($0) } }

        public func withUnsafeBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
            Swift.withUnsafeBytes(of: self.words) { body($0) }
        }

        fileprivate mutating func withMutableBytes(_ body: (UnsafeMutableRawBufferPointer) -> Void) {
            withUnsafeMutableBytes(of: &self.words) { body($0) }
        }
    }
}

/// SHA-1, for the ids of keys and certificates that other software computes, too. It has no security function.
public enum SHA1 {
    /// 20 bytes.
    public static func hash(_ bytes: [UInt8]) -> [UInt8] {
        var context = SHA_CTX()
        var digest = [UInt8](repeating: 0, count: Int(SHA_DIGEST_LENGTH))
        _ = SHA1_Init(&context)
        _ = SHA1_Update(&context, bytes, bytes.count)
        _ = SHA1_Final(&digest, &context)
        return digest
    }
}
