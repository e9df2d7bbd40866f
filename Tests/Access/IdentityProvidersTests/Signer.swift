import Cryptography
import Foundation
import Processes
import Testing
import Units

/// The key of an identity provider. The openssl command makes it and signs with it.
struct Signer {
    let algorithm: TokenSignature
    let publicKey: String
    private let folder: URL

    /// - Parameter number: 0 or 1. RSA keys take long to make, so all signers with the same number share one.
    init(_ algorithm: TokenSignature, number: Int = 0) throws {
        self.algorithm = algorithm
        self.folder = FileManager.default.temporaryDirectory.appending(path: "serai-signer-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: self.folder, withIntermediateDirectories: true)
        let key = self.folder.appending(path: "key")
        switch algorithm {
        case .rs256, .rs384, .rs512, .ps256, .ps384, .ps512: try Self.rsaKeys[number].get().write(to: key)
        case .es256: try Self.makeKey(["EC", "-pkeyopt", "ec_paramgen_curve:P-256"], key)
        case .es384: try Self.makeKey(["EC", "-pkeyopt", "ec_paramgen_curve:P-384"], key)
        case .es512: try Self.makeKey(["EC", "-pkeyopt", "ec_paramgen_curve:P-521"], key)
        case .edDSA: try Self.makeKey(["ED25519"], key)
        }
        let file = self.folder.appending(path: "public")
        try Self.openssl(["pkey", "-in", key.path, "-pubout", "-out", file.path])
        self.publicKey = try String(contentsOf: file, encoding: .utf8)
    }

    private static let rsaKeys = (0...1).map { _ in
        Result {
            let file = FileManager.default.temporaryDirectory.appending(path: "serai-signer-\(UUID().uuidString)")
            defer { try? FileManager.default.removeItem(at: file) }
            try Self.makeKey(["RSA", "-pkeyopt", "rsa_keygen_bits:2048"], file)
            return try Data(contentsOf: file)
        }
    }

    private static func makeKey(_ kind: [String], _ file: URL) throws {
        try Self.openssl(["genpkey", "-out", file.path, "-algorithm"] + kind)
    }

    func remove() { try? FileManager.default.removeItem(at: self.folder) }

    /// - Parameters:
    ///   - claims: JSON.
    ///   - header: JSON; by default with the algorithm and the key id `one`.
    func token(_ claims: String, header: String? = nil) throws -> String {
        let header = header ?? #"{"alg":"\#(self.algorithm.rawValue)","kid":"one"}"#
        let signed = "\(Self.base64url(Data(header.utf8))).\(Self.base64url(Data(claims.utf8)))"
        return "\(signed).\(Self.base64url(try self.signature(of: signed)))"
    }

    /// The key as one of a JSON Web Key Set. Its numbers come from the end of the key's DER.
    func webKey(id: String = "one") throws -> String {
        let key = try PublicKey(der: PEM(self.publicKey).bytes)
        switch key.kind {
        case .elliptic(let curve):
            let size = (curve.bits + 7) / 8
            let x = Self.base64url(Data(key.der.suffix(2 * size).prefix(size)))
            let y = Self.base64url(Data(key.der.suffix(size)))
            return #"{"kty":"EC","crv":"P-\#(curve.bits)","x":"\#(x)","y":"\#(y)","kid":"\#(id)"}"#
        case .rsa:
            // The modulus has 256 bytes, then follows the exponent 65537 with its tag and its length.
            let modulus = Self.base64url(Data(key.der.dropLast(5).suffix(256)))
            return #"{"kty":"RSA","n":"\#(modulus)","e":"AQAB","kid":"\#(id)","use":"sig"}"#
        case .ed25519:
            return #"{"kty":"OKP","crv":"Ed25519","x":"\#(Self.base64url(Data(key.der.suffix(32))))","kid":"\#(id)"}"#
        }
    }

    static func base64url(_ data: Data) -> String {
        data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }

    private func signature(of text: String) throws -> Data {
        let (message, output) = (self.folder.appending(path: "message"), self.folder.appending(path: "signature"))
        try Data(text.utf8).write(to: message)
        let key = self.folder.appending(path: "key").path
        let pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1"]
        let hash = "-sha\(self.algorithm.rawValue.suffix(3))"
        switch self.algorithm {
        case .edDSA:
            try Self.openssl([
                "pkeyutl", "-sign", "-inkey", key, "-rawin", "-in", message.path, "-out", output.path,
            ])
        case .ps256, .ps384, .ps512:
            try Self.openssl(["dgst", hash, "-sign", key] + pss + ["-out", output.path, message.path])
        case .rs256, .rs384, .rs512, .es256, .es384, .es512:
            try Self.openssl(["dgst", hash, "-sign", key, "-out", output.path, message.path])
        }
        let signature = try Data(contentsOf: output)
        switch self.algorithm {
        case .es256: return Self.plain(signature, size: 32)
        case .es384: return Self.plain(signature, size: 48)
        case .es512: return Self.plain(signature, size: 66)
        case .rs256, .rs384, .rs512, .ps256, .ps384, .ps512, .edDSA: return signature
        }
    }

    /// Two DER integers as two numbers of a fixed length.
    private static func plain(_ der: Data, size: Int) -> Data {
        let bytes = [UInt8](der)
        var position = bytes[1] < 0x80 ? 2 : 3
        var result: [UInt8] = []
        for _ in 0..<2 {
            let count = Int(bytes[position + 1])
            let number = bytes[(position + 2)..<(position + 2 + count)].drop { $0 == 0 }
            result += [UInt8](repeating: 0, count: size - number.count) + number
            position += 2 + count
        }
        return Data(result)
    }

    static func openssl(_ arguments: [String]) throws {
        let outcome = try Program(["openssl"] + arguments).runBlocking()
        try #require(outcome.ending == .code(0), "\(outcome.output.text)")
    }
}
