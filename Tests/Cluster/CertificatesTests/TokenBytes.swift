import Certificates
import Cryptography
import FoundationEssentials
import Testing

/// Processes a token's bytes as an attacker would. This is a second implementation of the format, independent of the
/// module's own.
enum TokenBytes {
    /// Returns the body and the MAC, without the checksum.
    static func sealed(of text: String) throws -> [UInt8] {
        let encoded = try #require(text.split(separator: ".").last)
        var base64 = encoded.replacing("-", with: "+").replacing("_", with: "/")
        while !base64.count.isMultiple(of: 4) { base64 += "=" }
        let data = try #require(Data(base64Encoded: String(base64)))
        return Array(data.dropLast(4))
    }

    /// Returns a token with a correct checksum.
    static func text(_ role: NodeRole, _ sealed: [UInt8]) -> String {
        let prefix = "serai-\(role)-1."
        let checksum = SHA256.hash(Array(prefix.utf8) + sealed).bytes.prefix(4)
        let base64 = Data(sealed + checksum).base64EncodedString()
        let encoded = base64.replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
        return prefix + encoded
    }
}
