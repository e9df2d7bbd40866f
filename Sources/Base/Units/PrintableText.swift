extension String {
    /// The text without the characters that steer a terminal, or end a line of a comment or a script.
    public var printable: String { self.printable(with: "?") }

    /// - Parameter kept: control characters that stay, such as line ends.
    public func printable(with replacement: Unicode.Scalar, keeping kept: String = "") -> String {
        if self.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) { return self }
        var scalars: UnicodeScalarView = .init()
        for scalar in self.unicodeScalars {
            scalars.append(scalar.steersTerminal && !kept.unicodeScalars.contains(scalar) ? replacement : scalar)
        }
        return String(scalars)
    }
}

extension Unicode.Scalar {
    fileprivate var steersTerminal: Bool {
        // The joiners are a part of emoji, and of Persian words.
        if self.value == 0x200C || self.value == 0x200D { return false }
        return [.control, .format, .lineSeparator, .paragraphSeparator, .unassigned, .privateUse].contains(
            self.properties.generalCategory)
    }
}
