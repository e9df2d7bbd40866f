import SwiftASN1

/// Writes DER elements, the innermost first.
enum DER {
    static func element(_ tag: UInt8, _ content: some Collection<UInt8>) -> [UInt8] {
        let identifier = ASN1Identifier(
            tagWithNumber: UInt(tag & 0x1F), tagClass: tag & 0x80 == 0 ? .universal : .contextSpecific)
        var serializer = SwiftASN1.DER.Serializer()
        if tag & 0x20 == 0 {
            serializer.appendPrimitiveNode(identifier: identifier) { $0 += content }
        } else {
            serializer.appendConstructedNode(identifier: identifier) { $0.serializeRawBytes(content) }
        }
        return serializer.serializedBytes
    }

    static func sequence(_ elements: [UInt8]...) -> [UInt8] { Self.element(Tag.sequence, Array(elements.joined())) }

    /// Sorts the elements, as DER requires.
    static func set(_ elements: [[UInt8]], tag: UInt8 = Tag.set) -> [UInt8] {
        Self.element(tag, Array(elements.sorted { $0.lexicographicallyPrecedes($1) }.joined()))
    }

    /// Writes a non-negative, big-endian number. Leading zeros are ignored.
    static func integer(_ magnitude: [UInt8]) -> [UInt8] {
        let digits = Array(magnitude.drop { $0 == 0 })
        // If the first bit were set, the number would be negative.
        return Self.element(Tag.integer, (digits.first ?? 0x80) < 0x80 ? digits : [0] + digits)
    }

    static func integer(_ number: UInt64) -> [UInt8] {
        Self.integer(withUnsafeBytes(of: number.bigEndian) { Array($0) })
    }

    static func bits(_ bytes: some Collection<UInt8>, unused: UInt8 = 0) -> [UInt8] {
        Self.element(Tag.bitString, [unused] + bytes)
    }

    static func octets(_ bytes: some Collection<UInt8>) -> [UInt8] { Self.element(Tag.octetString, bytes) }

    /// DER omits flags that are false.
    static func flag(_ isSet: Bool) -> [UInt8] { isSet ? Self.element(Tag.boolean, [0xFF]) : [] }
}
