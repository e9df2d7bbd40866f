extension StringProtocol {
    /// The text filled with spaces, or cut, to `width` characters.
    public func padded(to width: Int) -> String {
        self.prefix(width) + String(repeating: " ", count: Swift.max(0, width - self.count))
    }
}
