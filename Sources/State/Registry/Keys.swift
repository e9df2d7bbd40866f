import Units

/// Builds a table key from several parts. Two zero bytes end each part, and a zero byte within a part is written as 00
/// FF. So keys sort like their parts, and no part can be mistaken for the beginning of the next.
struct CompositeKey {
    private var bytes: [UInt8] = []

    /// Appends the part with ASCII capitals changed to lower case. Other characters stay as they are.
    mutating func folded(_ part: String) {
        let start: Int = self.bytes.count
        self.exact(part)
        self.bytes.withUnsafeMutableBufferPointer { bytes in
            for place in start..<bytes.count { bytes[place] = foldedASCII(bytes[place]) }
        }
    }

    mutating func exact(_ part: String) {
        self.reserve(for: part)
        var part: String = part
        part.withUTF8 { bytes in
            if !bytes.contains(0) { return self.bytes.append(contentsOf: bytes) }
            for byte in bytes { self.append(byte) }
        }
        self.close()
    }

    /// Appends the key without an end mark, so it must be the last part.
    mutating func rest(_ key: ByteKey) {
        self.bytes.append(contentsOf: key.bytes)
    }

    var key: ByteKey { ByteKey(self.bytes) }
    var count: Int { self.bytes.count }

    /// An array that grows byte by byte is allocated five times for 16 bytes.
    private mutating func reserve(for part: String) {
        self.bytes.reserveCapacity(max(16, self.bytes.count + part.utf8.count + 2))
    }

    private mutating func append(_ byte: UInt8) {
        self.bytes.append(byte)
        if byte == 0 { self.bytes.append(0xFF) }
    }

    private mutating func close() {
        self.bytes.append(0)
        self.bytes.append(0)
    }
}

@inline(__always)
func foldedASCII(_ byte: UInt8) -> UInt8 {
    byte >= 0x41 && byte <= 0x5A ? byte | 0x20 : byte
}

/// The name with ASCII capitals changed to lower case: the lookup key of nodes and services.
func foldedKey(_ name: String) -> ByteKey {
    ByteKey(name.asciiLowercased)
}

func sameFolded(_ left: String, _ right: String) -> Bool {
    guard left.utf8.count == right.utf8.count else { return false }
    let same = left.utf8.withContiguousStorageIfAvailable { leftBytes in
        right.utf8.withContiguousStorageIfAvailable { rightBytes in
            sameFolded(UnsafeRawBufferPointer(leftBytes), UnsafeRawBufferPointer(rightBytes))
        }
    }
    if case .some(.some(let same)) = same { return same }
    return left.utf8.elementsEqual(right.utf8) { foldedASCII($0) == foldedASCII($1) }
}

/// `String` takes some texts with different bytes for equal, and its `utf8` view is slow to compare.
func sameBytes(_ left: String, _ right: String) -> Bool {
    var (left, right): (String, String) = (left, right)
    return left.withUTF8 { left in
        right.withUTF8 { right in
            left.count == right.count && (left.baseAddress == right.baseAddress || left.elementsEqual(right))
        }
    }
}

/// Compares eight bytes at a time, from the end, because most names begin alike. Both buffers must have the same length.
private func sameFolded(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
    var end = left.count
    while end >= 8 {
        end &-= 8
        let leftWord = left.loadUnaligned(fromByteOffset: end, as: UInt64.self)
        let rightWord = right.loadUnaligned(fromByteOffset: end, as: UInt64.self)
        if leftWord != rightWord, foldedASCII(leftWord) != foldedASCII(rightWord) { return false }
    }
    while end > 0 {
        end &-= 1
        if foldedASCII(left[end]) != foldedASCII(right[end]) { return false }
    }
    return true
}

/// Applies `foldedASCII` to eight bytes at once. Adding 0x3F to the low seven bits sets a byte's highest bit if the
/// byte is at least "A" (0x41 + 0x3F = 0x80). Adding 0x25 sets it if the byte is above "Z" (0x5B + 0x25 = 0x80).
@inline(__always)
private func foldedASCII(_ word: UInt64) -> UInt64 {
    let each: UInt64 = 0x0101_0101_0101_0101
    let low = word & (0x7F * each)
    let isCapital = ((low + 0x3F * each) ^ (low + 0x25 * each)) & ~word & (0x80 * each)
    return word | isCapital >> 2
}

/// The key of a service on a node. For a check, see `checkKey`.
func onNodeKey(_ node: String, _ id: String) -> ByteKey {
    var key = CompositeKey()
    key.folded(node)
    key.folded(id)
    return key.key
}

/// The key prefix of the services and sessions on a node.
func onNodePrefix(_ node: String) -> ByteKey {
    var key = CompositeKey()
    key.folded(node)
    return key.key
}

func sessionOnNodeKey(_ node: String, session: String) -> ByteKey {
    var key = CompositeKey()
    key.folded(node)
    key.exact(session)
    return key.key
}

func sessionByCheckKey(_ node: String, check: String, session: String) -> ByteKey {
    var key = CompositeKey()
    key.folded(node)
    key.folded(check)
    key.exact(session)
    return key.key.withShortNode
}

func heldKey(_ session: String, _ key: ByteKey) -> ByteKey {
    var composite = CompositeKey()
    composite.exact(session)
    composite.rest(key)
    return composite.key
}

/// The key prefix of all keys that a session holds.
func heldPrefix(_ session: String) -> ByteKey {
    var composite = CompositeKey()
    composite.exact(session)
    return composite.key
}

/// The watch key for the services of one node.
func servicesOnNodeWatchKey(_ node: String) -> ByteKey {
    ByteKey([0] + node.utf8.map(foldedASCII))
}

/// This key is touched when a proxy of the service comes, goes or is registered anew, but not when only its health
/// changes.
func proxiesWatchKey(_ service: ByteKey) -> ByteKey { ByteKey([1] + service.bytes) }

let meshNamesWatchKey: ByteKey = .init([2])

/// Like `proxiesWatchKey`, for all mesh gateways.
let meshGatewaysWatchKey: ByteKey = .init([3])

/// The value type of index tables that need only keys.
struct Nothing: Sendable {}
