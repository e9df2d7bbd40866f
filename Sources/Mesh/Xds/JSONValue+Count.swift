import JSON

extension JSONValue {
    /// Nil if the value is not an integer from 0 on. In `Config` blocks, the number may be written as text.
    var count: Int? {
        let number = self.integer.flatMap { Int(exactly: $0) } ?? self.text.flatMap { Int($0) }
        return number.flatMap { $0 >= 0 ? $0 : nil }
    }
}
