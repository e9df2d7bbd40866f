import Units

/// Collects bytes that are written in many small pieces. Each write to NIO's `ByteBuffer` takes some 300 instructions, and
/// each to an array some 70. So the bytes are in memory of their own until they are complete.
@frozen public struct OutputBuffer: ~Copyable {
    @usableFromInline var start: UnsafeMutablePointer<UInt8>
    @usableFromInline var capacity: Int
    @usableFromInline var count = 0
    /// True when bytes were dropped, because there were more than `limit` and than the first `capacity`.
    @usableFromInline var isTooLarge = false
    @usableFromInline let limit: Int

    @inlinable
    public init(capacity: Int, limit: Int = .max) {
        self.limit = limit
        self.capacity = max(capacity, 64)
        self.start = .allocate(capacity: self.capacity)
    }

    @inlinable
    deinit { self.start.deallocate() }

    /// Lends all that was written.
    @inlinable
    public func withBytes<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        body(UnsafeBufferPointer(start: self.start, count: self.count))
    }

    /// The place for the next `count` bytes. The caller must write all of them.
    @inlinable @inline(__always)
    public mutating func room(for count: Int) -> UnsafeMutablePointer<UInt8> {
        if self.capacity - self.count < count { self.grow(by: count) }
        let place = self.start + self.count
        self.count += count
        return place
    }

    @usableFromInline @inline(never)
    mutating func grow(by count: Int) {
        if self.count + count > self.limit {
            (self.isTooLarge, self.count) = (true, 0)
            if count <= self.capacity { return }
        }
        let capacity = max(min(2 * self.capacity, self.limit), self.count + count)
        let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
        larger.update(from: self.start, count: self.count)
        self.start.deallocate()
        (self.start, self.capacity) = (larger, capacity)
    }

    @inlinable @inline(__always)
    public mutating func write(_ byte: UInt8) { self.room(for: 1).pointee = byte }

    @inlinable
    public mutating func write(_ bytes: UnsafeBufferPointer<UInt8>) {
        guard let source = bytes.baseAddress else { return }
        self.room(for: bytes.count).initialize(from: source, count: bytes.count)
    }

    @inlinable
    public mutating func write(_ text: StaticString) {
        let count = text.utf8CodeUnitCount
        self.room(for: count).initialize(from: text.utf8Start, count: count)
    }

    /// Writes `"name":`, with a space behind it or without.
    @inlinable
    mutating func write(key name: StaticString, isSpaced: Bool) {
        let count = name.utf8CodeUnitCount
        let place = self.room(for: count + (isSpaced ? 4 : 3))
        place[0] = UInt8(ascii: "\"")
        (place + 1).initialize(from: name.utf8Start, count: count)
        place[count + 1] = UInt8(ascii: "\"")
        place[count + 2] = UInt8(ascii: ":")
        if isSpaced { place[count + 3] = UInt8(ascii: " ") }
    }

    @inlinable
    public mutating func write(text: String) {
        var text = text
        text.withUTF8 { self.write($0) }
    }

    @inlinable
    public mutating func write(_ bytes: [UInt8]) { bytes.withUnsafeBufferPointer { self.write($0) } }

    @inlinable
    mutating func write(spaces count: Int) { self.room(for: count).update(repeating: UInt8(ascii: " "), count: count) }

    /// Writes decimal digits without creating a `String`.
    @inlinable
    public mutating func write(decimal value: UInt64) {
        var digits = 1
        var rest = value / 10
        while rest > 0 { (digits, rest) = (digits + 1, rest / 10) }
        let place = self.room(for: digits)
        rest = value
        for digit in (0..<digits).reversed() {
            place[digit] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        }
    }

    /// Standard base64 with padding (RFC 4648 §4).
    @inlinable
    mutating func write(base64 bytes: some Collection<UInt8>) {
        let done: Void? = bytes.withContiguousStorageIfAvailable { self.write(encoding: $0) }
        if done == nil { Array(bytes).withUnsafeBufferPointer { self.write(encoding: $0) } }
    }

    @inlinable
    mutating func write(encoding input: UnsafeBufferPointer<UInt8>) {
        Base64.encode(input, to: self.room(for: Base64.encodedLength(of: input.count)))
    }
}
