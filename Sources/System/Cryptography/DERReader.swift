/// The ASN.1 tags in certificates and keys, as DER encodes them.
enum Tag {
    static let boolean: UInt8 = 0x01
    static let integer: UInt8 = 0x02
    static let bitString: UInt8 = 0x03
    static let octetString: UInt8 = 0x04
    static let null: UInt8 = 0x05
    static let objectIdentifier: UInt8 = 0x06
    static let utf8String: UInt8 = 0x0C
    static let printableString: UInt8 = 0x13
    static let ia5String: UInt8 = 0x16
    static let utcTime: UInt8 = 0x17
    static let generalizedTime: UInt8 = 0x18
    static let sequence: UInt8 = 0x30
    static let set: UInt8 = 0x31

    /// The tag of a field that is identified by a number instead of its type, such as `[0]`.
    static func field(_ number: UInt8, holdsElements: Bool) -> UInt8 { (holdsElements ? 0xA0 : 0x80) | number }
}

/// One DER element.
struct DERElement {
    let tag: UInt8
    let content: ArraySlice<UInt8>
    /// The element's bytes, including its tag and length.
    let bytes: ArraySlice<UInt8>

    var holdsElements: Bool { self.tag & 0x20 != 0 }
}

/// Reads elements in order. DER (X.690 §10) has exactly one encoding for each value; any other is rejected.
struct DERReader {
    private var rest: ArraySlice<UInt8>
    private static let depthMax = 50

    /// Reads the content of an element, or bytes that have been checked.
    init(_ content: ArraySlice<UInt8>) { self.rest = content }

    /// Reads a sequence that fills all of the bytes. First checks that every nested element is well-formed, so that no
    /// part is accepted merely because nobody reads it.
    init(sequence bytes: ArraySlice<UInt8>) throws(CryptographyError) {
        var outer = DERReader(bytes)
        try outer.checkElements(depth: 1)
        let content = try outer.read(Tag.sequence).content
        try outer.finish()
        self.init(content)
    }

    private func checkElements(depth: Int) throws(CryptographyError) {
        guard depth <= Self.depthMax else { throw .malformed("elements too deep in each other") }
        var reader = self
        while !reader.isAtEnd {
            let element = try reader.next()
            if element.holdsElements { try DERReader(element.content).checkElements(depth: depth + 1) }
        }
    }

    var isAtEnd: Bool { self.rest.isEmpty }

    /// Throws when elements are left.
    func finish() throws(CryptographyError) {
        guard self.isAtEnd else { throw .malformed("more elements than expected") }
    }

    mutating func next() throws(CryptographyError) -> DERElement {
        let start = self.rest
        // Nothing that this module reads has tags of more than one byte. Tag 0 exists only in BER.
        guard let tag = self.rest.popFirst(), tag & 0x1F != 0x1F, tag != 0 else { throw .malformed("not DER: a tag") }
        let length = try self.readLength()
        guard length <= self.rest.count else { throw .malformed("not DER: an element is cut off") }
        let content = self.rest.prefix(length)
        self.rest = self.rest.dropFirst(length)
        return DERElement(tag: tag, content: content, bytes: start[..<content.endIndex])
    }

    private mutating func readLength() throws(CryptographyError) -> Int {
        guard let first = self.rest.popFirst() else { throw .malformed("not DER: an element is cut off") }
        if first < 0x80 { return Int(first) }
        let digits = self.rest.prefix(Int(first & 0x7F))
        // Four bytes are enough for any length that fits into memory. Zero bytes would be BER's indefinite length.
        guard digits.count == first & 0x7F, (1...4).contains(digits.count), digits.first != 0 else {
            throw .malformed("not DER: a length")
        }
        self.rest = self.rest.dropFirst(digits.count)
        let length = digits.reduce(0) { $0 << 8 | Int($1) }
        guard length >= 0x80 else { throw .malformed("not DER: a length") }
        return length
    }

    // MARK: - Elements of one kind

    mutating func read(_ tag: UInt8) throws(CryptographyError) -> DERElement {
        let element = try self.next()
        guard element.tag == tag else { throw .malformed("tag \(element.tag) instead of \(tag)") }
        return element
    }

    mutating func readIfPresent(_ tag: UInt8) throws(CryptographyError) -> DERElement? {
        self.rest.first == tag ? try self.next() : nil
    }

    /// Enters a sequence, or the element with the given tag.
    mutating func enter(_ tag: UInt8 = Tag.sequence) throws(CryptographyError) -> DERReader {
        DERReader(try self.read(tag).content)
    }

    /// Enters a set. DER requires its elements to be in the order of their bytes.
    mutating func enterSet(_ tag: UInt8 = Tag.set) throws(CryptographyError) -> DERReader {
        let elements = try self.enter(tag)
        var reader = elements
        var last: ArraySlice<UInt8> = []
        while !reader.isAtEnd {
            let bytes = try reader.next().bytes
            guard !bytes.lexicographicallyPrecedes(last) else { throw .malformed("a set out of order") }
            last = bytes
        }
        return elements
    }

    /// Reads a non-negative number: big-endian, without leading zeros, empty for 0.
    mutating func readMagnitude() throws(CryptographyError) -> [UInt8] {
        let bytes = try self.read(Tag.integer).content
        guard let first = bytes.first, first < 0x80 else { throw .malformed("a number is empty or negative") }
        guard first == 0 else { return Array(bytes) }
        if let second = bytes.dropFirst().first, second < 0x80 { throw .malformed("a number has leading zeros") }
        return Array(bytes.dropFirst())
    }

    mutating func readSmallNumber() throws(CryptographyError) -> Int {
        let bytes = try self.readMagnitude()
        guard bytes.count < 8 else { throw .malformed("a number is too large") }
        return bytes.reduce(0) { $0 << 8 | Int($1) }
    }

    /// Reads a flag that DER omits when it is false.
    mutating func readFlag() throws(CryptographyError) -> Bool {
        guard let element = try self.readIfPresent(Tag.boolean) else { return false }
        guard element.content.elementsEqual([0xFF]) else { throw .malformed("a flag is neither left out nor true") }
        return true
    }

    /// Reads a bit string. The first bit is the highest one. `unused` is the number of unused bits in the last byte.
    mutating func readBits() throws(CryptographyError) -> (bytes: ArraySlice<UInt8>, unused: UInt8) {
        let content = try self.read(Tag.bitString).content
        let bytes = content.dropFirst()
        guard let unused = content.first, unused < 8, bytes.last.map({ $0 & (1 << unused - 1) == 0 }) ?? (unused == 0)
        else { throw .malformed("a bit string's unused bits") }
        return (bytes, unused)
    }

    /// Reads a bit string that contains whole bytes.
    mutating func readBitBytes() throws(CryptographyError) -> ArraySlice<UInt8> {
        let (bytes, unused) = try self.readBits()
        guard unused == 0 else { throw .malformed("a bit string's unused bits") }
        return bytes
    }

    mutating func readIdentifier() throws(CryptographyError) -> ObjectIdentifier {
        try ObjectIdentifier(content: self.read(Tag.objectIdentifier).content)
    }
}
