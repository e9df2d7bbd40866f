import WebClient

/// An error that ends a command, with its exit code.
public struct CommandFailure: Error, CustomStringConvertible {
    public var text: String
    public var code: Int32
    public var description: String { self.text }

    public init(_ text: String, code: Int32 = 1) {
        self.text = Redaction.of(text)
        self.code = code
    }
}
