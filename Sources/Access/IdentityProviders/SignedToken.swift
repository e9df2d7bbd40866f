import Certificates
import Cryptography
import JSON
import Units

/// A JSON Web Token in its compact form (RFC 7515 §3.1, RFC 7519), parsed but not checked.
public struct SignedToken: Sendable {
    /// Longer tokens are refused before anything is decoded. Tokens with hundreds of groups have about 20 KB.
    static let maximumBytes = 64 * 1024

    public let algorithm: TokenSignature
    /// `kid`: which of the provider's keys has signed.
    let keyID: String?
    public let claims: [String: JSONValue]
    private let signed: [UInt8]
    private let signature: [UInt8]

    /// Accepts only the given algorithms. The token's own choice must never decide how it is checked.
    public init(_ text: String, accepting algorithms: [TokenSignature]) throws(IdentityError) {
        guard text.utf8.count <= Self.maximumBytes else {
            throw .malformed("it is longer than \(Self.maximumBytes) bytes")
        }
        let parts: [String] = Array(text.utf8).split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 3 else { throw .malformed("it does not have three parts") }
        let decoded = parts.compactMap(Base64URL.decode)
        guard decoded.count == 3 else { throw .malformed("it is not base64url") }
        guard let header = JSONValue.strictObject(decoded[0]) else {
            throw .malformed("its header is not a JSON object")
        }
        // An extension that the reader must understand (RFC 7515 §4.1.11). We know none.
        guard header["crit"] == nil else { throw .malformed("its header has critical extensions") }
        guard let algorithm = header["alg"]?.text.flatMap(TokenSignature.init), algorithms.contains(algorithm) else {
            throw .malformed("it is not signed by an accepted algorithm")
        }
        let identifier = header.given["kid"]
        if let identifier, identifier.text == nil { throw .malformed("its key id is not a string") }
        guard let claims = JSONValue.strictObject(decoded[1]) else {
            throw .malformed("its claims are not a JSON object")
        }
        self.algorithm = algorithm
        self.keyID = identifier?.text
        self.claims = claims
        self.signed = Array("\(parts[0]).\(parts[1])".utf8)
        self.signature = decoded[2]
    }

    public func isSigned(by keys: KeySet) -> Bool {
        keys.candidates(for: self).contains { $0.verifies(self.signature, of: self.signed, as: self.algorithm) }
    }
}

extension [String: JSONValue] {
    /// The object without the members that are null, "" or []. Providers write these for optional members that they
    /// don't have.
    var given: Self { self.filter { ![.null, .string(""), .array([])].contains($0.value) } }
}

extension JSONValue {
    /// The fields of a text that is one JSON object and nothing else. Nil when a name occurs twice, because readers
    /// differ in which one they take.
    static func strictObject(_ bytes: [UInt8]) -> [String: JSONValue]? {
        // Invalid UTF-8 is refused, because different names would become the same text.
        guard String(validating: bytes, as: UTF8.self) != nil,
            let value = try? JSONValue.parseWhole(bytes, maximumDepth: Self.deepest), case .object(let fields) = value
        else { return nil }
        let object = JSONValue.object(fields).fields
        return object.count == fields.count ? object : nil
    }

    private static let deepest = 32
}
