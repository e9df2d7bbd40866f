import HCL

extension HCLValue {
    /// The text of a field. The case of the field's name does not matter.
    /// - Parameter key: in lower case.
    public func text(ofField key: String) -> String? {
        for field in self.fields ?? [] where field.name.lowercased() == key {
            if case .text(let text) = field.value.content { return text }
        }
        return nil
    }
}
