// Signatures of plain messages: ECDSA with SHA-256, in DER.

extension PrivateKey {
    public func signature(of message: [UInt8]) throws(CryptographyError) -> [UInt8] {
        try self.sign(message, .ecdsaWithSHA256)
    }
}

extension PublicKey {
    public func verifies(_ signature: [UInt8], of message: [UInt8]) -> Bool {
        self.verifies(signature, of: message, .ecdsaWithSHA256)
    }
}
