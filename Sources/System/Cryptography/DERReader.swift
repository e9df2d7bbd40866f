import SwiftASN1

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
    fileprivate let node: ASN1Node

    /// The first byte of the tag. The tags that this module knows have no second one.
    var tag: UInt8 { self.bytes.first ?? 0 }
    /// The element's bytes, including its tag and length.
    var bytes: ArraySlice<UInt8> { self.node.encodedBytes }

    var content: ArraySlice<UInt8> {
        switch self.node.content {
        case .primitive(let bytes): bytes
        case .constructed(let nodes): self.bytes.suffix(nodes.reduce(0) { $0 + $1.encodedBytes.count })
        }
    }

    fileprivate func decoded<Value: DERParseable>(_ name: String) throws(CryptographyError) -> Value {
        do { return try Value(derEncoded: self.node) } catch { throw .malformed(name) }
    }
}

/// Reads elements in order. DER (X.690 §10) has exactly one encoding for each value; any other is rejected.
struct DERReader {
    private var rest: ArraySlice<DERElement>

    /// Reads the elements within this one.
    init(_ element: DERElement) {
        switch element.node.content {
        case .primitive: self.rest = []
        case .constructed(let nodes): self.rest = nodes.map { DERElement(node: $0) }[...]
        }
    }

    /// Reads one element that fills all of the bytes. Every nested element must be well-formed, even if nobody reads it.
    init(element bytes: ArraySlice<UInt8>) throws(CryptographyError) {
        do { self.rest = [DERElement(node: try SwiftASN1.DER.parse(bytes))] } catch { throw .malformed("not DER") }
    }

    /// Reads the elements of a sequence that fills all of the bytes.
    init(sequence bytes: ArraySlice<UInt8>) throws(CryptographyError) {
        var outer: DERReader = try DERReader(element: bytes)
        self = try outer.enter()
    }

    var isAtEnd: Bool { self.rest.isEmpty }

    /// Throws when elements are left.
    func finish() throws(CryptographyError) {
        guard self.isAtEnd else { throw .malformed("more elements than expected") }
    }

    mutating func next() throws(CryptographyError) -> DERElement {
        guard let element = self.rest.popFirst() else { throw .malformed("fewer elements than expected") }
        return element
    }

    // MARK: - Elements of one kind

    mutating func read(_ tag: UInt8) throws(CryptographyError) -> DERElement {
        let element = try self.next()
        guard element.tag == tag else { throw .malformed("tag \(element.tag) instead of \(tag)") }
        return element
    }

    mutating func readIfPresent(_ tag: UInt8) throws(CryptographyError) -> DERElement? {
        self.rest.first?.tag == tag ? try self.next() : nil
    }

    /// Enters a sequence, or the element with the given tag.
    mutating func enter(_ tag: UInt8 = Tag.sequence) throws(CryptographyError) -> DERReader {
        DERReader(try self.read(tag))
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
        let bits: ASN1BitString = try self.read(Tag.bitString).decoded("a bit string's unused bits")
        return (bits.bytes, UInt8(bits.paddingBits))
    }

    /// Reads a bit string that contains whole bytes.
    mutating func readBitBytes() throws(CryptographyError) -> ArraySlice<UInt8> {
        let (bytes, unused) = try self.readBits()
        guard unused == 0 else { throw .malformed("a bit string's unused bits") }
        return bytes
    }

    mutating func readIdentifier() throws(CryptographyError) -> ObjectIdentifier {
        let element: DERElement = try self.read(Tag.objectIdentifier)
        return ObjectIdentifier(try element.decoded("an object identifier"))
    }
}
