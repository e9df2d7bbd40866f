/// The common structure of certificates and requests: some content and a signature over its bytes.
struct SignedContent: Sendable {
    let content: [UInt8]
    private let algorithm: SignatureAlgorithm
    private let signature: [UInt8]

    /// The bytes must contain exactly one such structure in DER.
    init(der: [UInt8]) throws(CryptographyError) {
        var reader = try DERReader(sequence: der[...])
        self.content = Array(try reader.read(Tag.sequence).bytes)
        self.algorithm = try SignatureAlgorithm(reader.enter())
        let signature = try reader.readBitBytes()
        try reader.finish()
        try self.algorithm.check(signature)
        self.signature = Array(signature)
    }

    /// - Parameter content: creates the content. It receives the algorithm in DER, because certificates also contain it.
    init(by key: PrivateKey, _ content: (_ algorithm: [UInt8]) -> [UInt8]) throws(CryptographyError) {
        self.algorithm = key.curve.map(SignatureAlgorithm.preferred) ?? .rsaWithSHA256
        self.content = content(self.algorithm.der)
        self.signature = try key.sign(self.content, self.algorithm)
    }

    var der: [UInt8] { DER.sequence(self.content, self.algorithm.der, DER.bits(self.signature)) }

    func isSigned(by key: PublicKey) -> Bool {
        key.verifies(self.signature, of: self.content, self.algorithm, usesPSS: self.algorithm.usesPSS)
    }

    /// True when the content names the same algorithm as the signature.
    func isSigned(with algorithm: SignatureAlgorithm) -> Bool { self.algorithm == algorithm }
}
