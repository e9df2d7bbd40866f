import HCL
import JSON
import KubeMapping
import MeshPolicy
import Units

/// A custom resource that asks for a config entry.
public struct ConfigResource: KubeObject {
    public struct Entry: Sendable, Equatable {
        /// The body of a write, without an owner.
        let json: [UInt8]
        /// The normal form. It is the same for all spellings.
        let content: [UInt8]
        /// A field that reaches beyond the entry's own service.
        let privilegedField: String?
        let warnings: [String]
    }

    public struct Invalid: Error, Sendable, Equatable {
        let text: String
    }

    public let meta: ObjectMeta
    /// Nil for any other kind.
    public let kind: ResourceKind?
    /// In lower case.
    public let entryName: String
    let entry: Result<Entry, Invalid>
    let generation: Int64
    /// In RFC 3339 with whole seconds, so the text has the order of the time.
    let created: String
    let status: ResourceStatus?

    public init(_ json: JSONValue) {
        let kind: ResourceKind? = ResourceKind(rawValue: json["kind"].text ?? "")
        self.meta = ObjectMeta(of: json)
        self.kind = kind
        self.generation = json["metadata"]["generation"].integer ?? 0
        self.created = json["metadata"]["creationTimestamp"].text ?? ""
        self.status = ResourceStatus(of: json)
        let name: String = kind == .serviceIntentions ? json["spec"]["destination"]["name"].text ?? "" : self.meta.name
        self.entryName = ConfigEntry.documentName(name)
        do throws(Invalid) {
            self.entry = .success(try Self.read(json["spec"], as: kind, named: name))
        } catch {
            self.entry = .failure(error)
        }
    }

    /// True if the author allows it to replace an entry that somebody else has written.
    var migrates: Bool { Annotation.flag(self.meta.annotations["migrate-entry"] ?? "") == true }

    private static func read(_ spec: JSONValue, as kind: ResourceKind?, named name: String) throws(Invalid) -> Entry {
        guard let kind else { throw Invalid(text: "this kind is no config entry") }
        if let only = kind.entryKind.onlyName, name != only { throw Invalid(text: "metadata.name must be \(only)") }
        var fields: [String: JSONValue] = spec.fields
        if kind == .serviceIntentions {
            try Self.check(destination: fields.removeValue(forKey: "destination") ?? .null)
        }
        for field in fields.keys.sorted() where ["kind", "name", "meta"].contains(Self.plain(field)) {
            throw Invalid(text: "spec.\(field) is not a field of \(kind.rawValue)")
        }
        fields["Kind"] = .string(kind.entryKind.rawValue)
        fields["Name"] = .string(name)
        let entry: ConfigEntry
        do throws(ConfigEntryError) {
            entry = try ConfigEntry(reading: HCLValue(json: JSONValue(fields)))
        } catch {
            throw Invalid(text: "spec: \(error.text)")
        }
        let normal: JSONValue
        do throws(JSONError) {
            normal = try JSONValue.parse(entry.body)
        } catch {
            throw Invalid(text: "spec: \(error.text)")
        }
        return Entry(
            json: JSONValue(fields).encoded(), content: entry.body,
            privilegedField: ["Destination", "EnvoyExtensions"].first { !normal[$0].isNull },
            warnings: entry.settingsWithoutEffect)
    }

    /// Entries ignore case and underscores in the names of their fields.
    private static func plain(_ field: String) -> String { field.asciiLowercased.filter { $0 != "_" } }

    private static func check(destination: JSONValue) throws(Invalid) {
        guard destination["name"].text?.isEmpty == false else {
            throw Invalid(text: "spec.destination.name is required")
        }
        for field in destination.fields.keys.sorted() where field != "name" {
            guard field == "namespace" else { throw Invalid(text: "spec.destination.\(field) is not a field") }
            guard ["", "default"].contains(destination[field].text) else {
                throw Invalid(text: "spec.destination.namespace: Serai has no namespaces, so leave it out")
            }
        }
    }
}
