import HCL

/// A part of a config entry.
public struct Definition: Sendable, Equatable {
    let value: HCLValue

    init(_ value: HCLValue) { self.value = value }

    /// As the API shows it.
    public var json: String { self.value.json }

    /// The service that a route or a split names. Empty for that of its own entry.
    public var service: String {
        let fields = EntryFields(self.value)
        return (fields.has("Destination") ? fields.object("Destination") : fields).text("Service")
    }

    public static func == (left: Definition, right: Definition) -> Bool { left.value.says(right.value) }
}
