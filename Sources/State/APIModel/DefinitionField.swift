import JSON
import Units

/// The definition of a service or a check. Unlike an `APIObject`, it is read strictly: a value of the wrong type is an error.
public protocol APIDefinition: Sendable, Equatable {
    /// In the order in which they are read. An error names the first field that is wrong.
    static var fields: [DefinitionField<Self>] { get }
    /// All fields have their defaults.
    init()
}

/// One field of a definition. The decoder, the form on an agent's disk, the form in the catalog, the keys of configuration
/// files and their table in the documentation are all made from a list of these.
public struct DefinitionField<Definition: APIDefinition>: Sendable {
    public enum Kind: Sendable {
        case text, texts, flag, count, duration, textMap, textsMap
        /// The name says which keys an object may have in configuration files.
        case object(String)
        case objects(String)
        case objectMap(String)
    }

    typealias Property<Value> = WritableKeyPath<Definition, Value> & Sendable
    typealias Read = @Sendable (inout Definition, DefinitionDecoder) throws(JSONError) -> Void

    /// The name in the API.
    public let name: String
    /// The name in configuration files.
    public let key: String
    public let kind: Kind
    /// The default, in words for the documentation. "" if there is none.
    public let standard: String
    /// The meaning, for the documentation.
    public let about: String
    /// The position in a check's `Definition` in the catalog. Fields without one follow as they were written.
    let catalogPosition: Int?
    let stored: [StoredProperty<Definition>]
    /// It is called only if the field is there and not `null`.
    let read: Read

    /// For a field with rules of its own. Most fields use one of the functions below.
    init(
        _ name: String, _ key: String, _ kind: Kind, default standard: String = "", _ about: String,
        inCatalog: Int? = nil, stored: [StoredProperty<Definition>], read: @escaping Read
    ) {
        self.name = name
        self.key = key
        self.kind = kind
        self.standard = standard
        self.about = about
        self.catalogPosition = inCatalog
        self.stored = stored
        self.read = read
    }

    static func text(
        _ name: String, _ key: String, _ property: any Property<String>, default standard: String = "", _ about: String,
        inCatalog: Int? = nil
    ) -> Self {
        Self(name, key, .text, default: standard, about, inCatalog: inCatalog, stored: [.init(key, property)]) {
            definition, json throws(JSONError) in definition[keyPath: property] = try json.fields.string(name)
        }
    }

    static func texts(
        _ name: String, _ key: String, _ property: any Property<[String]>, _ about: String, inCatalog: Int? = nil
    ) -> Self {
        Self(name, key, .texts, about, inCatalog: inCatalog, stored: [.init(key, property)]) {
            definition, json throws(JSONError) in definition[keyPath: property] = try json.fields.strings(name)
        }
    }

    static func flag(
        _ name: String, _ key: String, _ property: any Property<Bool>, _ about: String, inCatalog: Int? = nil
    ) -> Self {
        let standard = "\(Definition()[keyPath: property])"
        return Self(name, key, .flag, default: standard, about, inCatalog: inCatalog, stored: [.init(key, property)]) {
            definition, json throws(JSONError) in definition[keyPath: property] = try json.fields.bool(name)
        }
    }

    static func count(
        _ name: String, _ key: String, _ property: any Property<UInt32>, default standard: String = "", _ about: String,
        inCatalog: Int? = nil
    ) -> Self {
        Self(name, key, .count, default: standard, about, inCatalog: inCatalog, stored: [.init(key, property)]) {
            definition, json throws(JSONError) in definition[keyPath: property] = try json.fields.count(name)
        }
    }

    /// A negative time counts as zero, as the validation expects.
    static func duration(
        _ name: String, _ key: String, _ property: any Property<Nanoseconds>, default standard: String = "",
        _ about: String, inCatalog: Int? = nil
    ) -> Self {
        Self(name, key, .duration, default: standard, about, inCatalog: inCatalog, stored: [.init(key, time: property)])
        {
            definition, json throws(JSONError) in
            definition[keyPath: property] =
                switch json.fields[name] {
                case .string(let text) where text.hasPrefix("-") && GoDuration.parse(String(text.dropFirst())) != nil:
                    .zero
                case .number(let text) where text.hasPrefix("-") && Double(text) != nil: .zero
                default: try json.fields.duration(name) ?? .zero
                }
        }
    }
}
