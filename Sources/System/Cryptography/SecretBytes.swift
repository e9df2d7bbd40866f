internal import COpenSSL

/// The bytes of a key. They are compared in constant time, never printed, and overwritten when the last reference ends.
public struct SecretBytes: Sendable, Equatable {
    private let storage: Storage

    // Sendable because the bytes are written only once, before anyone else has the reference.
    private final class Storage: @unchecked Sendable {
        let bytes: UnsafeMutableRawBufferPointer

        init(_ source: UnsafeRawBufferPointer) {
            self.bytes = .allocate(byteCount: source.count, alignment: 1)
            self.bytes.copyMemory(from: source)
        }

        deinit {
            OPENSSL_cleanse(self.bytes.baseAddress, self.bytes.count)
            self.bytes.deallocate()
        }
    }

    public init(_ bytes: [UInt8]) { self.storage = bytes.withUnsafeBytes { Storage($0) } }

    public var count: Int { self.storage.bytes.count }

    /// Returns a copy, which is not overwritten later.
    public var bytes: [UInt8] { self.withUnsafeBytes { Array($0) } }

    func withUnsafeBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
        // Keep the storage alive while its bytes are being read.
        withExtendedLifetime(self.storage) { body(UnsafeRawBufferPointer(self.storage.bytes)) }
    }

    public static func == (left: SecretBytes, right: SecretBytes) -> Bool {
        left.withUnsafeBytes { left in right.withUnsafeBytes { areEqual(left, $0) } }
    }
}

extension SecretBytes: CustomStringConvertible, CustomReflectable {
    public var description: String { "\(self.count) secret bytes" }
    public var customMirror: Mirror { Mirror(self, children: [:]) }
}

/// The running time depends only on the length, not on the content.
func areEqual(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
    guard left.count == right.count else { return false }
    return left.isEmpty || CRYPTO_memcmp(left.baseAddress, right.baseAddress, left.count) == 0
}
