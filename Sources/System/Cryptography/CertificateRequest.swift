/// A certificate signing request (PKCS #10, RFC 2986). Its signature proves that the sender has the private key.
public struct CertificateRequest: Sendable {
    public let der: [UInt8]
    public let subject: DistinguishedName
    public let publicKey: PublicKey
    private let signed: SignedContent
    /// The values of each attribute that requests extensions.
    private let wishes: [DERReader]

    /// Throws `.malformed` for anything except a request in DER.
    public init(der: [UInt8]) throws(CryptographyError) {
        let signed = try SignedContent(der: der)
        var reader = try DERReader(sequence: signed.content[...])
        guard try reader.readSmallNumber() == 0 else { throw .malformed("a request's version") }
        self.subject = try DistinguishedName(reader.next())
        self.publicKey = try PublicKey(reader.read(Tag.sequence))
        var attributes = try reader.enterSet(Tag.field(0, holdsElements: true))
        try reader.finish()
        var wishes: [DERReader] = []
        while !attributes.isAtEnd {
            var attribute = try attributes.enter()
            let identifier = try attribute.readIdentifier()
            let values = try attribute.enterSet()
            try attribute.finish()
            if identifier == .extensionRequest { wishes.append(values) }
        }
        self.wishes = wishes
        self.der = der
        self.signed = signed
    }

    /// - Parameter extensions: the requested extensions. The signer decides whether to grant them.
    public init(
        subject: DistinguishedName, key: PrivateKey, extensions: [CertificateExtension] = []
    ) throws(CryptographyError) {
        let list = DER.element(Tag.sequence, extensions.flatMap(\.der))
        let wish = DER.sequence(ObjectIdentifier.extensionRequest.der, DER.set([list]))
        let attributes = DER.set(extensions.isEmpty ? [] : [wish], tag: Tag.field(0, holdsElements: true))
        let signed = try SignedContent(by: key) { _ in
            DER.sequence(DER.integer(0), subject.der, key.publicKey.der, attributes)
        }
        self.der = signed.der
        self.subject = subject
        self.publicKey = key.publicKey
        self.signed = signed
        self.wishes = extensions.isEmpty ? [] : [try DERReader(element: list[...])]
    }

    /// True when the request is signed with its own key.
    public var isSigned: Bool { self.signed.isSigned(by: self.publicKey) }

    /// The requested extensions. Throws `.malformed` when they can't be read or occur more than once.
    public func extensions() throws(CryptographyError) -> [CertificateExtension] {
        guard var wish = self.wishes.first else { return [] }
        let extensions = try CertificateExtension.all(wish.enter())
        try wish.finish()
        guard self.wishes.count == 1 else { throw .malformed("two lists of extensions") }
        return extensions
    }
}
