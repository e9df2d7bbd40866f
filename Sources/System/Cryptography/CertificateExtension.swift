/// An extension of a certificate (RFC 5280 §4.2).
public struct CertificateExtension: Sendable, Equatable {
    public let identifier: ObjectIdentifier
    /// A verifier that does not understand a critical extension must reject the certificate.
    public let isCritical: Bool
    /// The content of the extension in DER.
    public let value: [UInt8]

    public init(_ identifier: ObjectIdentifier, isCritical: Bool, value: [UInt8]) {
        self.identifier = identifier
        self.isCritical = isCritical
        self.value = value
    }

    /// The extensions that this module can read.
    public static let understood: Set<ObjectIdentifier> = [
        .basicConstraints, .keyUsage, .extendedKeyUsage, .alternativeNames, .subjectKeyIdentifier,
        .authorityKeyIdentifier,
    ]

    // MARK: - Creating extensions

    /// - Parameter pathLength: how many CAs may stand between this one and a leaf; nil for any number.
    public static func authority(pathLength: Int?) -> CertificateExtension {
        let length = pathLength.map { DER.integer(UInt64(max(0, $0))) } ?? []
        return Self(.basicConstraints, isCritical: true, value: DER.sequence(DER.flag(true), length))
    }

    /// The certificate is not a CA.
    public static let leaf = Self(.basicConstraints, isCritical: true, value: DER.sequence())

    public static func usage(_ usage: KeyUsage) -> CertificateExtension {
        Self(.keyUsage, isCritical: true, value: usage.der)
    }

    public static func extendedUsage(_ usages: [ExtendedKeyUsage]) -> CertificateExtension {
        let identifiers = usages.flatMap { $0.identifier.der }
        return Self(.extendedKeyUsage, isCritical: false, value: DER.element(Tag.sequence, identifiers))
    }

    /// Throws `.malformed` for a name that is not ASCII.
    public static func names(
        _ names: [AlternativeName], isCritical: Bool = false
    ) throws(CryptographyError) -> CertificateExtension {
        var content: [UInt8] = []
        for name in names { content += try name.der() }
        return Self(.alternativeNames, isCritical: isCritical, value: DER.element(Tag.sequence, content))
    }

    public static func subjectKey(_ identifier: [UInt8]) -> CertificateExtension {
        Self(.subjectKeyIdentifier, isCritical: false, value: DER.octets(identifier))
    }

    /// The identifier of the issuer's key.
    public static func authorityKey(_ identifier: [UInt8]) -> CertificateExtension {
        let field = DER.element(Tag.field(0, holdsElements: false), identifier)
        return Self(.authorityKeyIdentifier, isCritical: false, value: DER.sequence(field))
    }

    // MARK: - DER

    var der: [UInt8] { DER.sequence(self.identifier.der, DER.flag(self.isCritical), DER.octets(self.value)) }

    private static let countMax = 32

    /// Reads a list of extensions. Duplicates are rejected, because readers could disagree about which one counts.
    static func all(_ reader: DERReader) throws(CryptographyError) -> [CertificateExtension] {
        var reader = reader
        var found: [CertificateExtension] = []
        while !reader.isAtEnd {
            var inner = try reader.enter()
            let identifier = try inner.readIdentifier()
            let isCritical = try inner.readFlag()
            let value = Array(try inner.read(Tag.octetString).content)
            try inner.finish()
            guard found.count < Self.countMax else { throw .malformed("more than \(Self.countMax) extensions") }
            guard !found.contains(where: { $0.identifier == identifier }) else {
                throw .malformed("extension \(identifier) twice")
            }
            found.append(Self(identifier, isCritical: isCritical, value: value))
        }
        return found
    }
}

/// The permitted uses of a certificate's key (RFC 5280 §4.2.1.3).
public struct KeyUsage: OptionSet, Sendable {
    /// ASN.1's first bit is the highest bit here.
    public let rawValue: UInt16
    public init(rawValue: UInt16) { self.rawValue = rawValue }

    public static let digitalSignature = KeyUsage(rawValue: 0x8000)
    public static let keyAgreement = KeyUsage(rawValue: 0x0800)
    public static let certificateSigning = KeyUsage(rawValue: 0x0400)
    public static let revocationListSigning = KeyUsage(rawValue: 0x0200)

    /// DER omits trailing zeros.
    fileprivate var der: [UInt8] {
        let bytes = [UInt8(self.rawValue >> 8), UInt8(truncatingIfNeeded: self.rawValue)]
        let used = bytes[1] == 0 ? (bytes[0] == 0 ? [] : [bytes[0]]) : bytes
        return DER.bits(used, unused: UInt8(used.last?.trailingZeroBitCount ?? 0))
    }

    fileprivate init(_ reader: DERReader) throws(CryptographyError) {
        var reader = reader
        let (bytes, unused) = try reader.readBits()
        try reader.finish()
        // There are only nine flags, and the last bit in the encoding must be set.
        guard bytes.count < 2 || (bytes.count == 2 && unused == 7), bytes.last.map({ $0 & 1 << unused != 0 }) ?? true
        else { throw .malformed("a key's usage") }
        self.rawValue = (Array(bytes) + [0, 0]).prefix(2).reduce(0) { $0 << 8 | UInt16($1) }
    }
}

/// The purposes for which a certificate may be used (RFC 5280 §4.2.1.12).
public enum ExtendedKeyUsage: Sendable, Equatable {
    case serverAuthentication, clientAuthentication
    case other(ObjectIdentifier)

    private static let server = ObjectIdentifier(1, 3, 6, 1, 5, 5, 7, 3, 1)
    private static let client = ObjectIdentifier(1, 3, 6, 1, 5, 5, 7, 3, 2)

    var identifier: ObjectIdentifier {
        switch self {
        case .serverAuthentication: Self.server
        case .clientAuthentication: Self.client
        case .other(let identifier): identifier
        }
    }

    init(_ identifier: ObjectIdentifier) {
        self =
            identifier == Self.server
            ? .serverAuthentication : identifier == Self.client ? .clientAuthentication : .other(identifier)
    }
}

/// Whether a certificate may sign other certificates (RFC 5280 §4.2.1.9).
public enum BasicConstraints: Sendable, Equatable {
    /// How many CAs may stand between it and a leaf; nil for any number.
    case authority(pathLength: Int?)
    case leaf
}

// MARK: - Reading extensions

/// Each method returns nil when the certificate does not have the extension, and throws when it is malformed.
extension [CertificateExtension] {
    private func value(_ identifier: ObjectIdentifier) -> [UInt8]? { self.first { $0.identifier == identifier }?.value }

    public func basicConstraints() throws(CryptographyError) -> BasicConstraints? {
        guard let value = self.value(.basicConstraints) else { return nil }
        var reader = try DERReader(sequence: value[...])
        let isAuthority = try reader.readFlag()
        let pathLength = reader.isAtEnd ? nil : try reader.readSmallNumber()
        try reader.finish()
        guard isAuthority || pathLength == nil else { throw .malformed("a path length without a CA") }
        return isAuthority ? .authority(pathLength: pathLength) : .leaf
    }

    public func keyUsage() throws(CryptographyError) -> KeyUsage? {
        guard let value = self.value(.keyUsage) else { return nil }
        return try KeyUsage(DERReader(element: value[...]))
    }

    private static var usagesMax: Int { 32 }

    public func extendedKeyUsage() throws(CryptographyError) -> [ExtendedKeyUsage]? {
        guard let value = self.value(.extendedKeyUsage) else { return nil }
        var reader = try DERReader(sequence: value[...])
        var usages: [ExtendedKeyUsage] = []
        while !reader.isAtEnd {
            let usage = ExtendedKeyUsage(try reader.readIdentifier())
            guard usages.count < Self.usagesMax, !usages.contains(usage) else { throw .malformed("a list of uses") }
            usages.append(usage)
        }
        return usages
    }

    public func alternativeNames() throws(CryptographyError) -> [AlternativeName]? {
        guard let value = self.value(.alternativeNames) else { return nil }
        var reader = try DERReader(sequence: value[...])
        var names: [AlternativeName] = []
        while !reader.isAtEnd { names.append(try AlternativeName(reader.next())) }
        return names
    }

    public func subjectKeyIdentifier() throws(CryptographyError) -> [UInt8]? {
        guard let value = self.value(.subjectKeyIdentifier) else { return nil }
        var reader = try DERReader(element: value[...])
        let identifier = try reader.read(Tag.octetString).content
        try reader.finish()
        return [UInt8](identifier)
    }
}
