/// Makes the commands that people paste into a shell. The literal parts of a line are ours. Each interpolated value becomes one
/// word, and never an option.
public enum Shell {
    public static func line(_ line: Line) -> String { line.text }

    /// Returns the text as one word for a shell, whatever it contains.
    public static func word(_ text: String) -> String {
        let isPlain: Bool = text.utf8.allSatisfy { byte in
            (48...57).contains(byte) || (97...122).contains(byte | 32) || "-_./:".utf8.contains(byte)
        }
        if isPlain, !text.isEmpty { return text }
        let inner: [UInt8] = text.utf8.flatMap { $0 == UInt8(ascii: "'") ? Array(#"'\''"#.utf8) : [$0] }
        return "'\(String(decoding: inner, as: UTF8.self))'"
    }

    public struct Line: ExpressibleByStringInterpolation, StringInterpolationProtocol {
        public typealias StringInterpolation = Line

        fileprivate var text: String = ""

        public init(stringLiteral text: String) { self.text = text }
        public init(stringInterpolation line: Line) { self = line }
        public init(literalCapacity: Int, interpolationCount: Int) {}

        public mutating func appendLiteral(_ literal: String) { self.text += literal }

        /// An argument. No option may follow it.
        public mutating func appendInterpolation(_ argument: String) {
            self.text += (Self.isLikeOption(argument) ? "-- " : "") + Shell.word(argument)
        }

        /// The value of the option before it.
        public mutating func appendInterpolation(value: String) {
            if Self.isLikeOption(value), self.text.hasSuffix(" ") { self.text = self.text.dropLast() + "=" }
            self.text += Shell.word(value)
        }

        public mutating func appendInterpolation(path: String) {
            self.text += Shell.word(Self.isLikeOption(path) ? "./" + path : path)
        }

        private static func isLikeOption(_ text: String) -> Bool { text.utf8.first == UInt8(ascii: "-") }
    }
}
