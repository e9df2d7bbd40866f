/// The body of `POST /v1/internal/connect/rules/…`. A built-in proxy serves until its certificate expires, also if its
/// token has ended. So its key may read the rules that it must enforce.
public struct LeafProof: Codable, Sendable {
    /// The proxy's certificate with its chain.
    public var CertPEM: String
    /// Of `message`, in Base64.
    public var Signature: String

    public init(CertPEM: String, Signature: String) { (self.CertPEM, self.Signature) = (CertPEM, Signature) }

    public static let message: [UInt8] = Array("serai: read the rules of my service".utf8)
}
