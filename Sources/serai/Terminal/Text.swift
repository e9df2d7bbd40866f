extension StringProtocol {
    /// The text without white space and line ends at its beginning and its end.
    var trimmed: String {
        var scalars = Substring(self).unicodeScalars.drop { $0.properties.isWhitespace }
        while scalars.last?.properties.isWhitespace == true { scalars.removeLast() }
        return String(scalars)
    }

    /// The text filled with spaces, or cut, to `width` characters.
    func padded(to width: Int) -> String {
        self.prefix(width) + String(repeating: " ", count: Swift.max(0, width - self.count))
    }
}
