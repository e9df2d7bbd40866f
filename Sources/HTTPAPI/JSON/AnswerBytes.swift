import Glibc
import NIOCore

/// Collects an answer that is written in many small pieces. Each write to a `ByteBuffer` takes some 300 instructions, and
/// each to an array some 70. So the bytes are in memory of their own until the answer is complete.
struct AnswerBytes: ~Copyable {
    private var start: UnsafeMutablePointer<UInt8>
    private var capacity: Int
    private var count = 0
    /// True when bytes were dropped, because there were more than `limit` and than the first `capacity`.
    private(set) var isTooLarge = false
    private let limit: Int

    init(capacity: Int, limit: Int = .max) {
        self.limit = limit
        self.capacity = max(capacity, 64)
        self.start = .allocate(capacity: self.capacity)
    }

    deinit { self.start.deallocate() }

    /// - Parameter extra: room in the buffer for this many further bytes.
    func buffer(reserving extra: Int = 0) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: self.count + extra)
        buffer.writeBytes(UnsafeRawBufferPointer(start: self.start, count: self.count))
        return buffer
    }

    /// The place for the next `count` bytes. The caller must write all of them.
    @inline(__always)
    private mutating func room(for count: Int) -> UnsafeMutablePointer<UInt8> {
        if self.capacity - self.count < count { self.grow(by: count) }
        let place = self.start + self.count
        self.count += count
        return place
    }

    @inline(never)
    private mutating func grow(by count: Int) {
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

    @inline(__always)
    mutating func write(_ byte: UInt8) { self.room(for: 1).pointee = byte }

    mutating func write(_ bytes: UnsafeBufferPointer<UInt8>) {
        guard let source = bytes.baseAddress else { return }
        memcpy(self.room(for: bytes.count), source, bytes.count)
    }

    mutating func write(_ text: StaticString) {
        let count = text.utf8CodeUnitCount
        memcpy(self.room(for: count), text.utf8Start, count)
    }

    /// Writes `"name":`, with a space behind it or without.
    mutating func write(key name: StaticString, isSpaced: Bool) {
        let count = name.utf8CodeUnitCount
        let place = self.room(for: count + (isSpaced ? 4 : 3))
        place[0] = UInt8(ascii: "\"")
        memcpy(place + 1, name.utf8Start, count)
        place[count + 1] = UInt8(ascii: "\"")
        place[count + 2] = UInt8(ascii: ":")
        if isSpaced { place[count + 3] = UInt8(ascii: " ") }
    }

    /// Writes the line of an HTTP header. The value must not contain line breaks.
    mutating func write(header name: StaticString, _ value: String) {
        let count = name.utf8CodeUnitCount
        var value = value
        value.withUTF8 { value in
            let place = self.room(for: count + value.count + 4)
            memcpy(place, name.utf8Start, count)
            place[count] = UInt8(ascii: ":")
            place[count + 1] = UInt8(ascii: " ")
            if let source = value.baseAddress { memcpy(place + count + 2, source, value.count) }
            place[count + value.count + 2] = UInt8(ascii: "\r")
            place[count + value.count + 3] = UInt8(ascii: "\n")
        }
    }

    mutating func write(text: String) {
        var text = text
        text.withUTF8 { self.write($0) }
    }

    mutating func write(_ bytes: [UInt8]) { bytes.withUnsafeBufferPointer { self.write($0) } }

    mutating func write(spaces count: Int) { self.room(for: count).update(repeating: UInt8(ascii: " "), count: count) }

    /// Writes decimal digits without creating a `String`.
    mutating func write(decimal value: UInt64) {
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
    mutating func write(base64 bytes: some Collection<UInt8>) {
        let done: Void? = bytes.withContiguousStorageIfAvailable { self.write(encoding: $0) }
        if done == nil { Array(bytes).withUnsafeBufferPointer { self.write(encoding: $0) } }
    }

    private mutating func write(encoding input: UnsafeBufferPointer<UInt8>) {
        guard var source = input.baseAddress else { return }
        let letters = alphabet.utf8Start
        var place = self.room(for: (input.count + 2) / 3 * 4)
        func put(_ group: Int) {
            place[0] = letters[group >> 18]
            place[1] = letters[group >> 12 & 63]
            place[2] = letters[group >> 6 & 63]
            place[3] = letters[group & 63]
        }
        for _ in 0..<(input.count / 3) {
            put(Int(source[0]) << 16 | Int(source[1]) << 8 | Int(source[2]))
            (source, place) = (source + 3, place + 4)
        }
        let left = input.count % 3
        if left == 0 { return }
        put(Int(source[0]) << 16 | (left == 2 ? Int(source[1]) << 8 : 0))
        place[3] = UInt8(ascii: "=")
        if left == 1 { place[2] = UInt8(ascii: "=") }
    }
}

private let alphabet: StaticString = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
