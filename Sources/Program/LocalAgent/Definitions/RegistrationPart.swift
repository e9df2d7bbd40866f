import APIModel
import JSON
import Units

/// An object in a registration, a session or a transaction, with the fields that are read from it. `Proxy` and a check's `Definition` are stored
/// as they are written, so they have no part.
public struct RegistrationPart: Sendable {
    /// In lower case, like the keys of `parts`.
    private let names: Set<String>
    private let parts: [String: RegistrationPart]
    private let takesSnakeCase: Bool

    private init(_ names: [String], snake: Bool, parts: [String: RegistrationPart] = [:]) {
        // Programs send rows back as they have read them.
        let echoed: [String] = ["Namespace", "Partition", "Datacenter", "CreateIndex", "ModifyIndex", "ContentHash"]
        self.names = Set((names + echoed).map(\.asciiLowercased)).union(parts.keys)
        (self.parts, self.takesSnakeCase) = (parts, snake)
    }

    public static let check = Self(CheckDefinition.fields.map(\.name), snake: true)
    public static let service: Self = .definition(connect: ["sidecarservice": .definition(connect: [:])])
    public static let catalog = Self(
        ["ID", "Node", "Address", "TaggedAddresses", "NodeMeta", "SkipNodeUpdate", "TTL"], snake: false,
        parts: ["service": .serviceRow, "check": .checkRow, "checks": .checkRow])
    public static let session = Self(Self.ofSession, snake: false, parts: ["servicechecks": Self(["ID"], snake: false)])
    /// An operation of a transaction. Its decoder checks the fields of `KV`.
    public static let operation = Self(
        ["KV"], snake: false,
        parts: [
            "node": Self(["Verb"], snake: false, parts: ["node": .nodeRow]),
            "service": Self(["Verb", "Node"], snake: false, parts: ["service": .serviceRow]),
            "check": Self(["Verb"], snake: false, parts: ["check": .checkRow]),
            "session": Self(
                ["Verb"], snake: false,
                parts: ["session": Self(Self.ofSession + ["ID", "ServiceChecks"], snake: false)]),
        ])

    private static let ofSession: [String] = ["Name", "Node", "Checks", "NodeChecks", "TTL", "LockDelay", "Behavior"]
    private static let nodeRow = Self(["ID", "Node", "Address", "TaggedAddresses", "Meta"], snake: false)

    private static let serviceRow = Self(
        ["Service"]
            + ServiceDefinition.fields.map(\.name).filter { !["Name", "Token", "Check", "Checks"].contains($0) },
        snake: false, parts: Self.ofService)
    private static let checkRow = Self(
        [
            "Node", "CheckID", "Name", "Status", "Notes", "Output", "ServiceID", "ServiceName", "ServiceTags", "Type",
            "Interval", "Timeout", "Definition",
        ], snake: false)
    private static let ofService: [String: RegistrationPart] = [
        "weights": Self(["Passing", "Warning"], snake: true), "locality": Self(["Region", "Zone"], snake: true),
        "ports": Self(["Name", "Port", "Default"], snake: true),
    ]

    private static func definition(connect: [String: RegistrationPart]) -> Self {
        let own: [String: RegistrationPart] = [
            "check": .check, "checks": .check, "connect": Self(["Native"], snake: true, parts: connect),
        ]
        return Self(ServiceDefinition.fields.map(\.name), snake: true, parts: own.merging(Self.ofService) { $1 })
    }

    /// Names the fields that have a value which nothing reads.
    public func findUnread(in json: JSONValue, at path: String = "", _ warnings: inout [String]) {
        for item in json.elements { self.findUnread(in: item, at: path, &warnings) }
        guard case .object(let fields) = json else { return }
        var seen: [String: JSONValue] = [:]
        for field in fields where warnings.count < Self.warningsMax {
            var name: String = field.name.asciiLowercased
            if self.takesSnakeCase, !self.names.contains(name) { name.removeAll { $0 == "_" } }
            var shown: String { path + String(decoding: field.name.utf8.prefix(64), as: UTF8.self) }
            if self.names.contains(name) {
                if let earlier = seen.updateValue(field.value, forKey: name), earlier != field.value, !earlier.isUnset {
                    warnings.append("\(shown) occurs twice: only the last one has an effect")
                }
                self.parts[name]?.findUnread(in: field.value, at: shown + ".", &warnings)
            } else if !field.value.isUnset {
                let isCheck: Bool = !DroppedChecks.strayFields(in: [field]).isEmpty
                let reason: String = isCheck ? "checks belong into Check or Checks" : "Serai has no such field there"
                warnings.append("\(shown) has no effect: \(reason)")
            }
        }
    }

    private static let warningsMax: Int = 32
}
