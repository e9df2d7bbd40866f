import JSON

/// The part of an object of Kubernetes that one reader needs. Lists keep only this, and not the JSON.
public protocol KubeObject: Sendable, Equatable {
    var meta: ObjectMeta { get }
    /// A field that is missing or has another type counts as empty.
    init(_ json: JSONValue)
}

/// The `metadata` of an object. It lacks the version, so that a change of unread fields is no change.
public struct ObjectMeta: Sendable, Hashable {
    public var namespace: String
    public var name: String
    public var uid: String
    public var labels: [String: String]
    /// Only Consul's annotations, by their names without `Annotation.prefix`.
    public var annotations: [String: String] = [:]
    public var isTerminating: Bool

    /// - Parameter object: the whole object.
    public init(of object: JSONValue) {
        let meta: JSONValue = object["metadata"]
        self.namespace = meta["namespace"].text ?? ""
        self.name = meta["name"].text ?? ""
        self.uid = meta["uid"].text ?? ""
        self.labels = meta["labels"].texts
        self.isTerminating = !meta["deletionTimestamp"].isNull
        guard case .object(let fields) = meta["annotations"] else { return }
        for field in fields where field.name.hasPrefix(Annotation.prefix) {
            self.annotations[String(field.name.dropFirst(Annotation.prefix.count))] = field.value.text
        }
    }

    /// `NAMESPACE/NAME`.
    public var key: String { "\(self.namespace)/\(self.name)" }
}

extension JSONValue {
    /// The field with exactly this name, or null.
    public subscript(name: String) -> JSONValue {
        guard case .object(let fields) = self else { return .null }
        return fields.last { $0.name == name }?.value ?? .null
    }

    public var flag: Bool? { if case .bool(let flag) = self { flag } else { nil } }

    /// The fields that are strings.
    public var texts: [String: String] { self.fields.compactMapValues(\.text) }

    public init(texts: [String: String]) { self.init(texts.mapValues(JSONValue.string)) }

    public init(integer: Int) { self = .number(String(integer)) }
}
