/// The name of a certificate's subject or issuer (RFC 5280 §4.1.2.4). Names are equal when their bytes are equal.
public struct DistinguishedName: Sendable, Equatable {
    /// One attribute of a name. This module writes all values in UTF-8.
    public struct Attribute: Sendable, Equatable {
        let kind: ObjectIdentifier
        /// Nil for text in one of ASN.1's older character sets.
        let text: String?
        private let value: [UInt8]

        private init(_ kind: ObjectIdentifier, _ text: String) {
            self.kind = kind
            self.text = text
            self.value = DER.element(Tag.utf8String, Array(text.utf8))
        }

        public static func commonName(_ text: String) -> Attribute { Attribute(.commonName, text) }
        public static func organization(_ text: String) -> Attribute { Attribute(.organization, text) }

        fileprivate init(_ element: DERElement) throws(CryptographyError) {
            var reader = DERReader(element)
            self.kind = try reader.readIdentifier()
            let value = try reader.next()
            try reader.finish()
            let isText = [Tag.utf8String, Tag.printableString, Tag.ia5String].contains(value.tag)
            self.text = isText ? String(validating: value.content, as: UTF8.self) : nil
            self.value = Array(value.bytes)
        }

        fileprivate var der: [UInt8] { DER.sequence(self.kind.der, self.value) }

        /// The value in the format of RFC 4514 §2.4. Characters that would end the value get a backslash. Values that
        /// are not text are written in hexadecimal.
        var shown: String {
            guard let text = self.text else {
                return "#" + self.value.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
            }
            let first = text.prefix { $0 == " " || $0 == "#" }
            let last = text.dropFirst(first.count).reversed().prefix { $0 == " " }
            let middle = text.dropFirst(first.count).dropLast(last.count)
            return first.map { "\\\($0)" }.joined()
                + middle.map { ",+\"\\<>;".contains($0) ? "\\\($0)" : "\($0)" }.joined()
                + last.map { "\\\($0)" }.joined()
        }
    }

    /// The largest unit first. It is rare that one place has several attributes.
    private let places: [[Attribute]]
    let der: [UInt8]

    public init(_ attributes: [Attribute]) {
        self.places = attributes.map { [$0] }
        self.der = DER.element(Tag.sequence, attributes.flatMap { DER.set([$0.der]) })
    }

    init(_ element: DERElement) throws(CryptographyError) {
        guard element.tag == Tag.sequence else { throw .malformed("a name") }
        var reader = DERReader(element)
        var places: [[Attribute]] = []
        while !reader.isAtEnd {
            var place = try reader.enterSet()
            var attributes: [Attribute] = []
            while !place.isAtEnd { attributes.append(try Attribute(place.read(Tag.sequence))) }
            places.append(attributes)
        }
        self.places = places
        self.der = Array(element.bytes)
    }

    public static func == (left: DistinguishedName, right: DistinguishedName) -> Bool { left.der == right.der }

    /// The first common name in the format of `description`; nil when there is none.
    public var commonName: String? { self.places.joined().first { $0.kind == .commonName }?.shown }
}

extension DistinguishedName: CustomStringConvertible {
    /// The format of RFC 4514: `CN=web,O=Example`.
    public var description: String {
        self.places.reversed().map { place in
            place.map { "\(Self.keys[$0.kind] ?? "\($0.kind)")=\($0.shown)" }.joined(separator: "+")
        }.joined(separator: ",")
    }

    private static let keys: [ObjectIdentifier: String] = [
        .commonName: "CN", .organization: "O", ObjectIdentifier(2, 5, 4, 6): "C", ObjectIdentifier(2, 5, 4, 7): "L",
        ObjectIdentifier(2, 5, 4, 8): "ST", ObjectIdentifier(2, 5, 4, 9): "STREET", ObjectIdentifier(2, 5, 4, 11): "OU",
        ObjectIdentifier(0, 9, 2342, 19_200_300, 100, 1, 25): "DC", ObjectIdentifier(1, 2, 840, 113549, 1, 9, 1): "E",
    ]
}

extension ObjectIdentifier {
    fileprivate static let commonName = ObjectIdentifier(2, 5, 4, 3)
    fileprivate static let organization = ObjectIdentifier(2, 5, 4, 10)
}
