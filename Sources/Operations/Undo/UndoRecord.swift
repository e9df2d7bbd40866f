import JSON

/// One version of a record that is no key.
public struct UndoRecord: Sendable {
    public var kind: RecordKind
    public var id: String
    public var name: String
    public var modifyIndex: UInt64
    /// As its route takes it.
    public var body: JSONValue
    /// Equal in versions that say the same. Unlike `body`, it does not depend on other records.
    public var content: [UInt8]
    /// Why this version can't come back.
    public var obstacle: String?
    /// The id of the record that has its name now.
    public var namesake: String?
    /// The further effect of its return.
    public var effectOfReturn: String?
    public var effectOfDeletion: String?

    /// - Parameters:
    ///   - shown: as its route shows it, with its secrets.
    ///   - content: nil if `shown` will do.
    public init(
        _ kind: RecordKind, id: String, name: String, modifyIndex: UInt64, shown: JSONValue, content: [UInt8]? = nil
    ) {
        (self.kind, self.id, self.name, self.modifyIndex) = (kind, id, name, modifyIndex)
        let body: JSONValue = shown.without(["CreateIndex", "ModifyIndex", "Hash"])
        self.body = body
        self.content = content ?? body.encoded()
    }

    var isIntentions: Bool { self.kind == .config && self.id.hasPrefix("service-intentions/") }

    /// For people. It has no secrets.
    public var text: String {
        var writer = JSONWriter(pretty: true)
        writer.value(self.body.without(["PrivateKey", "Token"]))
        return writer.text()
    }
}

extension JSONValue {
    func without(_ names: [String]) -> JSONValue {
        guard case .object(let fields) = self else { return self }
        return .object(fields.filter { !names.contains($0.name) })
    }
}
