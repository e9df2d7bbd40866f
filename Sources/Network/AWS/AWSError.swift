/// Why AWS can't be asked, or has no usable answer. The text contains no secret.
public struct AWSError: Error, Sendable, Equatable, CustomStringConvertible {
    public let description: String

    /// The `Code` in an error of S3.
    public internal(set) var code: String?

    init(_ text: String) { self.description = text }
}
