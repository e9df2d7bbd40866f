import HCL

/// An intention from a user, before validation.
public struct IntentionDraft: Sendable, Equatable {
    public var source: String
    /// "" for a source of this mesh.
    public var peer: String = ""
    public var destination: String
    /// The type of the source. "" means `consul`, which is the only type.
    public var type: String
    public var action: String
    public var description: String
    public var meta: [String: String]
    /// In the same form as `Permissions` in the config entry. Null if there are none.
    public var permissions: HCLValue

    public init(
        source: String, destination: String, type: String = "", action: String = "", description: String = "",
        meta: [String: String] = [:], permissions: HCLValue = HCLValue(.null)
    ) {
        self.source = source
        self.destination = destination
        self.type = type
        self.action = action
        self.description = description
        self.meta = meta
        self.permissions = permissions
    }

    /// Applies the rules of Consul's routes for intentions with an id, with Consul's error texts.
    public func check() throws(ConfigEntryError) {
        var problems: [String] = []
        for (name, value) in [("SourceName", self.source), ("DestinationName", self.destination)] {
            if value.isEmpty { problems.append("\(name) must be set") }
            if value != Intention.anyone && value.contains("*") {
                problems.append("\(name): wildcard character '*' cannot be used with partial values")
            }
        }
        if !["allow", "deny"].contains(self.action), self.permissions.content == .null {
            problems.append("Action must be set to 'allow' or 'deny'")
        }
        if !["", "consul"].contains(self.type) { problems.append("SourceType must be set to 'consul'") }
        if problems.isEmpty { return }
        let count = problems.count == 1 ? "1 error" : "\(problems.count) errors"
        throw .invalid("\(count) occurred:\n" + problems.map { "\t* \($0)\n" }.joined() + "\n")
    }

    /// Validates the draft by the rules of `service-intentions` entries.
    /// - Parameter time: the current time in RFC 3339 format.
    public func intention(at time: String) throws(ConfigEntryError) -> Intention {
        let text = { (text: String) in HCLValue(.text(text)) }
        let meta = self.meta.sorted { $0.key < $1.key }.map { HCLField($0.key, text($0.value)) }
        let source: [HCLField] = [
            HCLField("Name", text(self.source)), HCLField("Peer", text(self.peer)),
            HCLField("Action", text(self.action)),
            HCLField("Type", text(self.type)), HCLField("Permissions", self.permissions),
            HCLField("Description", text(self.description)), HCLField("LegacyMeta", HCLValue(.object(meta))),
        ]
        let entry = [
            HCLField("Kind", text(ConfigEntry.Kind.serviceIntentions.rawValue)),
            HCLField("Name", text(self.destination)), HCLField("Sources", HCLValue(.list([HCLValue(.object(source))]))),
        ]
        guard var intention = try ConfigEntry(reading: HCLValue(.object(entry))).allIntentions.first else {
            throw .invalid("Sources: at least one source is required")
        }
        intention.createdAt = time
        intention.updatedAt = time
        return intention
    }
}
