/// An X.509 certificate (RFC 5280), parsed or newly signed. It says nothing about trust.
public struct Certificate: Sendable, Equatable {
    public let der: [UInt8]
    /// Big-endian, without leading zeros.
    public let serialNumber: [UInt8]
    public let issuer: DistinguishedName
    public let subject: DistinguishedName
    /// The start of the validity, in seconds since 1970, like `notAfter`. The certificate is valid at both times.
    public let notBefore: Int64
    public let notAfter: Int64
    public let publicKey: PublicKey
    public let extensions: [CertificateExtension]
    private let signed: SignedContent

    /// The signed part of the certificate, without the signature.
    public var content: [UInt8] { self.signed.content }

    public static func == (left: Certificate, right: Certificate) -> Bool { left.der == right.der }

    /// Parses strict DER. Throws `.malformed` for anything else.
    public init(der: [UInt8]) throws(CryptographyError) {
        let signed = try SignedContent(der: der)
        var reader = try DERReader(sequence: signed.content[...])
        try Self.readVersion(&reader)
        self.serialNumber = try reader.readMagnitude()
        let algorithm = try SignatureAlgorithm(reader.enter())
        guard signed.isSigned(with: algorithm) else { throw .malformed("signed by two algorithms") }
        self.issuer = try DistinguishedName(reader.next())
        var validity = try reader.enter()
        self.notBefore = try CertificateTime.read(validity.next())
        self.notAfter = try CertificateTime.read(validity.next())
        try validity.finish()
        self.subject = try DistinguishedName(reader.next())
        self.publicKey = try PublicKey(reader.read(Tag.sequence))
        self.extensions = try Self.readExtensions(&reader)
        try reader.finish()
        self.der = der
        self.signed = signed
    }

    /// The field is missing in version 1. The value 2 means version 3.
    private static func readVersion(_ reader: inout DERReader) throws(CryptographyError) {
        guard let field = try reader.readIfPresent(Tag.field(0, holdsElements: true)) else { return }
        var inner = DERReader(field)
        let version = try inner.readSmallNumber()
        try inner.finish()
        guard (1...2).contains(version) else { throw .malformed("a certificate's version") }
    }

    private static func readExtensions(_ reader: inout DERReader) throws(CryptographyError) -> [CertificateExtension] {
        guard let field = try reader.readIfPresent(Tag.field(3, holdsElements: true)) else { return [] }
        var inner = DERReader(field)
        let extensions = try CertificateExtension.all(inner.enter())
        try inner.finish()
        return extensions
    }

    /// Signs a new certificate of version 3.
    ///
    /// - Parameter serialNumber: nil for a random number of 20 bytes, the most that RFC 5280 §4.1.2.2 allows.
    /// - Throws: `.malformed` for a time after the year 9999.
    public init(
        subject: DistinguishedName, publicKey: PublicKey, serialNumber: [UInt8]? = nil, notBefore: Int64,
        notAfter: Int64, extensions: [CertificateExtension], issuer: DistinguishedName, issuerKey: PrivateKey
    ) throws(CryptographyError) {
        let number = serialNumber ?? Self.randomNumber()
        let validity = DER.sequence(try CertificateTime.der(notBefore), try CertificateTime.der(notAfter))
        let version = DER.element(Tag.field(0, holdsElements: true), DER.integer(2))
        let list = DER.element(Tag.sequence, extensions.flatMap(\.der))
        let field = extensions.isEmpty ? [] : DER.element(Tag.field(3, holdsElements: true), list)
        let signed = try SignedContent(by: issuerKey) { algorithm in
            DER.sequence(
                version, DER.integer(number), algorithm, issuer.der, validity, subject.der, publicKey.der, field)
        }
        self.der = signed.der
        self.serialNumber = Array(number.drop { $0 == 0 })
        self.issuer = issuer
        self.subject = subject
        self.notBefore = notBefore
        self.notAfter = notAfter
        self.publicKey = publicKey
        self.extensions = extensions
        self.signed = signed
    }

    private static func randomNumber() -> [UInt8] {
        var generator = SystemRandomNumberGenerator()
        // Keep the highest bit clear: otherwise DER would need another byte.
        return [UInt8.random(in: 0x40...0x7F, using: &generator)]
            + (1..<20).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
    }

    /// True when this key has made the signature. Does not check names or dates.
    public func isSigned(by key: PublicKey) -> Bool { self.signed.isSigned(by: key) }

    public var pem: String { PEM(label: Self.pemLabel, bytes: self.der).text }

    public static let pemLabel = "CERTIFICATE"
}
