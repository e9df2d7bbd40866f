import HCL
import JSON

/// A part of a config entry.
public struct Definition: Sendable, Equatable {
    let value: HCLValue

    init(_ value: HCLValue) { self.value = value }

    /// Reads a route or a split in an answer of the API.
    public init(json: JSONValue) { self.value = HCLValue(json: json) }

    /// As the API shows it.
    public var json: String { self.value.json }

    /// The service that a route or a split names. Empty for that of its own entry.
    public var service: String { self.destination.text("Service") }

    /// The requests that a route is for.
    public var match: RouteMatch { RouteMatch(EntryFields(self.value).object("Match").object("HTTP")) }

    /// The effect of a route or a split on a request.
    public var action: RouteAction { RouteAction(self.destination) }

    private var destination: EntryFields {
        let fields = EntryFields(self.value)
        return fields.has("Destination") ? fields.object("Destination") : fields
    }

    public static func == (left: Definition, right: Definition) -> Bool { left.value.says(right.value) }
}
