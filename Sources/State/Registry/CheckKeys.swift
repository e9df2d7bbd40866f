import Units

// The key of each check begins with the name of its node. An old log may have a name of 1 MB with 60,000 checks, and keys can't
// share their bytes. So the keys in memory have a digest in place of the rest of a long name. Hashes of rows and differences for
// agents have the whole key, like those of all released versions.

/// This is longer than any host name.
private let longestNode = 256

public func checkKey(_ node: String, _ id: String) -> ByteKey { onNodeKey(node, id).withShortNode }

/// The key prefix of all checks on a node.
func checksPrefix(_ node: String) -> ByteKey { onNodePrefix(node).withShortNode }

extension HealthCheck {
    /// A zero byte of the name takes two bytes in a key.
    var wholeKey: ByteKey? { 2 * self.node.utf8.count > longestNode ? onNodeKey(self.node, self.id) : nil }
}

extension ByteKey {
    /// This `CompositeKey` with at most 289 bytes for its first part. Parts that begin with the same 256 bytes lose their order.
    @inline(__always)
    var withShortNode: ByteKey { self.count > longestNode ? self.shortened() : self }

    private func shortened() -> ByteKey {
        let bytes = self.bytes
        var end = 0
        while end + 1 < bytes.count, bytes[end] != 0 || bytes[end + 1] != 0 { end += 1 }
        guard end > longestNode else { return self }
        let digest = pureSHA256(Array(bytes[..<end]))
        // A part that is not shortened has ended before the place of 0xFF, or has a zero there.
        return ByteKey(Array(bytes[..<longestNode]) + [0xFF] + digest + bytes[end...])
    }
}
