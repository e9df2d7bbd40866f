/// Why an item of `retry_join` can't be read, or has no answer. The text contains no secret.
public struct DiscoveryError: Error, Sendable, Equatable, CustomStringConvertible {
    public let description: String

    init(_ text: String) { self.description = text }
}
