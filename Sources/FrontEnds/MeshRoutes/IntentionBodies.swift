import Filter
import HCL
import HTTPAPI
import JSON
import MeshPolicy
import Registry
import Units

/// The intention in a request's body.
struct IntentionBody {
    var id: String
    var draft: IntentionDraft

    /// - Parameter peer: the one that the parameter `source` names.
    init(_ json: JSONValue, peer: String? = nil) throws(JSONError) {
        let fields = try JSONFields(json, type: "structs.Intention")
        // All fields of a response are accepted, so that clients can send it back.
        try json.refuseSetFields(besides: [
            "ID", "Description", "SourceNS", "SourceName", "SourcePartition", "SourcePeer", "SourceSamenessGroup",
            "DestinationNS", "DestinationName", "DestinationPartition", "SourceType", "Action", "Permissions", "JWT",
            "DefaultAddr", "DefaultPort", "Meta", "Precedence", "CreatedAt", "UpdatedAt", "Hash", "CreateIndex",
            "ModifyIndex",
        ])
        for name in ["SourceNS", "SourcePartition", "DestinationNS", "DestinationPartition"] {
            let value = try fields.string(name)
            if !value.isEmpty && value != "default" {
                throw JSONError("json: unknown field \"\(name)\" - Namespaces are a Consul Enterprise feature")
            }
        }
        for name in ["SourceSamenessGroup", "JWT"] {
            guard let value = fields[name], value != .string("") else { continue }
            throw JSONError("\(name): not supported on this endpoint")
        }
        let written: String = try fields.string("SourcePeer")
        guard written.isEmpty || written == peer else {
            throw JSONError(
                "SourcePeer: not supported here: use a config entry, or /v1/connect/intentions/exact?source=peer:NAME/SERVICE"
            )
        }
        self.id = try fields.string("ID")
        self.draft = IntentionDraft(
            source: try fields.string("SourceName"), destination: try fields.string("DestinationName"),
            type: try fields.string("SourceType"), action: try fields.string("Action"),
            description: try fields.string("Description"), meta: try fields.stringMap("Meta"),
            permissions: HCLValue(json: fields["Permissions"] ?? .null))
        self.draft.peer = peer ?? ""
    }
}

extension FilterSchema<Intention> {
    static let intention = FilterSchema([
        "ID": .string { $0.legacyID },
        "Description": .string { $0.description },
        "SourceNS": .string { _ in "default" },
        "SourceName": .string { $0.source },
        "SourcePeer": .string { $0.peer ?? "" },
        // Consul without partitions and sameness groups leaves these empty.
        "SourcePartition": .string { _ in "" },
        "SourceSamenessGroup": .string { _ in "" },
        "DestinationPartition": .string { _ in "" },
        "DestinationNS": .string { _ in "default" },
        "DestinationName": .string { $0.destination },
        "SourceType": .string { _ in "consul" },
        "Action": .string { if case .action(let action) = $0.rule { action.rawValue } else { "" } },
        "Meta": .map({ $0.meta[$1] }, isEmpty: { $0.meta.isEmpty }),
        "Precedence": .integer { Int64($0.precedence) },
    ])
}
