/// One of a certificate's alternative names (RFC 5280 §4.2.1.6).
public enum AlternativeName: Sendable, Equatable {
    case uri(String)
    case dns(String)
    case email(String)
    /// An address, a directory name or a rarer kind: the number of the kind and the unparsed bytes.
    case other(kind: UInt8, [UInt8])

    init(_ element: DERElement) throws(CryptographyError) {
        switch element.tag {
        case Tag.field(1, holdsElements: false): self = .email(try Self.text(element))
        case Tag.field(2, holdsElements: false): self = .dns(try Self.text(element))
        case Tag.field(6, holdsElements: false): self = .uri(try Self.text(element))
        case Tag.field(0, holdsElements: true), Tag.field(3, holdsElements: true), Tag.field(4, holdsElements: true),
            Tag.field(5, holdsElements: true), Tag.field(7, holdsElements: false), Tag.field(8, holdsElements: false):
            self = .other(kind: element.tag & 0x1F, Array(element.content))
        default: throw .malformed("a name of an unknown kind")
        }
    }

    private static func text(_ element: DERElement) throws(CryptographyError) -> String {
        guard element.content.allSatisfy({ $0 < 0x80 }) else { throw .malformed("a name that is not ASCII") }
        return String(decoding: element.content, as: UTF8.self)
    }

    func der() throws(CryptographyError) -> [UInt8] {
        switch self {
        case .email(let text): try Self.element(1, text)
        case .dns(let text): try Self.element(2, text)
        case .uri(let text): try Self.element(6, text)
        case .other(let kind, let content):
            DER.element(Tag.field(kind, holdsElements: [0, 3, 4, 5].contains(kind)), content)
        }
    }

    private static func element(_ number: UInt8, _ text: String) throws(CryptographyError) -> [UInt8] {
        guard text.utf8.allSatisfy({ $0 < 0x80 }) else {
            throw .malformed("a name that is not ASCII: \(text.prefix(256))")
        }
        return DER.element(Tag.field(number, holdsElements: false), Array(text.utf8))
    }
}
