import WebClient

/// An error that ends a command, with its exit code.
package struct CommandFailure: Error, CustomStringConvertible {
    package var text: String
    package var code: Int32
    package var description: String { self.text }

    package init(_ text: String, code: Int32 = 1) {
        self.text = Redaction.of(text)
        self.code = code
    }
}
