/// Why AWS can't be asked, or has no usable answer. The text contains no secret.
package struct AWSError: Error, Sendable, Equatable, CustomStringConvertible {
    package let description: String

    /// The `Code` in an error of S3.
    var code: String?

    init(_ text: String) { self.description = text }
}
