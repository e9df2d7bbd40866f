import AccessPolicy
import Cryptography
import Units

/// What a client agent believes about a token, in a form that a server can check. The agent does not keep secrets, so it can't
/// ask with them. The answer tells it nothing about tokens whose secret it has never seen.
public struct TokenProof: Sendable, Hashable {
    public let accessor: String
    /// A hash of the secret and of all rights.
    private let digest: String

    /// The most proofs in one question.
    public static let mostInQuestion = 512
    /// The most tokens that a wait for changes names. An agent knows fewer.
    public static let mostInWait: Int = 10_000

    /// - Parameter secretHash: `TokenProof.hash(ofSecret:)`.
    public init(_ caller: Caller, secretHash: String) {
        // Several secrets stand for the anonymous token.
        let secret = caller.kind == .anonymous ? [] : Array(secretHash.utf8)
        self.accessor = caller.accessor
        self.digest = Base64.encode(SHA256.hash(secret + caller.comparedWire).bytes)
    }

    private init(accessor: String, digest: String) { (self.accessor, self.digest) = (accessor, digest) }

    public static func hash(ofSecret secret: String) -> String {
        Base64.encode(SHA256.hash([UInt8](secret.utf8)).bytes)
    }

    /// Encodes the proofs, one on each line.
    public static func bytes(_ proofs: some Sequence<TokenProof>) -> [UInt8] {
        Array(proofs.map { "\($0.digest) \($0.accessor)\n" }.joined().utf8)
    }

    /// Nil for other text, or for too many lines.
    public static func list(_ bytes: [UInt8]) -> [TokenProof]? {
        let lines = bytes.split(separator: UInt8(ascii: "\n"), maxSplits: self.mostInQuestion)
        if lines.count > self.mostInQuestion { return nil }
        var proofs: [TokenProof] = []
        for line in lines {
            guard let space = line.firstIndex(of: UInt8(ascii: " ")) else { return nil }
            proofs.append(
                TokenProof(
                    accessor: String(decoding: line[(space + 1)...], as: UTF8.self),
                    digest: String(decoding: line[..<space], as: UTF8.self)))
        }
        return proofs
    }
}
