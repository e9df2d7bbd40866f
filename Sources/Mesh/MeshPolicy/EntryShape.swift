/// The type of a field in a config entry.
public indirect enum EntryShape: Sendable {
    case text
    case flag
    case integer
    case decimal
    /// In Go's format; a number is in nanoseconds.
    case duration
    /// A duration that may be negative.
    case signedDuration
    case texts
    /// A list of whole numbers.
    case integers
    case textMap
    /// Stored unchanged.
    case anything
    /// An object with any fields, stored unchanged.
    case settings
    case object([EntryField])
    case list([EntryField])
    /// Objects whose keys are data.
    case map([EntryField])

    /// The fields of the objects that the value consists of. Nil for other values.
    public var fields: [EntryField]? {
        switch self {
        case .object(let fields), .list(let fields), .map(let fields): fields
        case .text, .flag, .integer, .decimal, .duration, .signedDuration, .texts, .integers, .textMap, .anything,
            .settings:
            nil
        }
    }
}

/// A field of a config entry. The folder `Fields` lists those of each kind.
public struct EntryField: Sendable {
    /// The name in the API.
    public var name: String
    public var shape: EntryShape
    /// True when Consul shows the field even if it is empty.
    var isAlwaysShown: Bool
    /// True when an empty object has another effect than a missing one.
    public var isKeptEmpty = false
    /// True when `false` or 0 has another effect than a missing value.
    public var isKeptZero = false
    /// True for a duration that Consul's Go client reads as text.
    var isShownAsText = false
    var rules: [FieldRule] = []
    var ignoredBy: IgnoringGateways?
    /// Its rules, for the reference.
    public var ruleWords: [String] { self.rules.map(\.words).filter { !$0.isEmpty } }

    init(_ name: String, _ shape: EntryShape, isAlwaysShown: Bool = false) {
        self.name = name
        self.shape = shape
        self.isAlwaysShown = isAlwaysShown
    }

    static func text(_ names: String...) -> [EntryField] { names.map { EntryField($0, .text) } }
    static func flags(_ names: String...) -> [EntryField] { names.map { EntryField($0, .flag) } }
    static func integers(_ names: String...) -> [EntryField] { names.map { EntryField($0, .integer) } }
    static func texts(_ names: String...) -> [EntryField] { names.map { EntryField($0, .texts) } }
    static func signedDurations(_ names: String...) -> [EntryField] {
        names.map { EntryField($0, .signedDuration) }
    }
    static func integerList(_ name: String) -> [EntryField] { [EntryField(name, .integers)] }
    static func durations(_ names: String...) -> [EntryField] { names.map { EntryField($0, .duration) } }
    static func object(_ name: String, _ fields: [EntryField]...) -> [EntryField] {
        [EntryField(name, .object(Array(fields.joined())))]
    }
    static func list(_ name: String, _ fields: [EntryField]...) -> [EntryField] {
        [EntryField(name, .list(Array(fields.joined())))]
    }
    static func map(_ name: String, _ fields: [EntryField]...) -> [EntryField] {
        [EntryField(name, .map(Array(fields.joined())))]
    }
    static func textMap(_ name: String) -> [EntryField] { [EntryField(name, .textMap)] }
    static func settings(_ name: String) -> [EntryField] { [EntryField(name, .settings)] }
    static func anything(_ name: String) -> [EntryField] { [EntryField(name, .anything)] }
}

extension [EntryField] {
    /// The same fields, but shown even if they are empty.
    var always: [EntryField] { self.each { $0.isAlwaysShown = true } }

    /// The same fields, but an empty object is kept.
    var keptEmpty: [EntryField] { self.each { $0.isKeptEmpty = true } }

    /// The same fields, but `false` and 0 are kept.
    var keptZero: [EntryField] { self.each { $0.isKeptZero = true } }

    /// The same durations, but the API shows them as text instead of nanoseconds.
    var shownAsText: [EntryField] { self.each { $0.isShownAsText = true } }

    /// The same fields, but an entry is refused if one of them breaks a rule.
    func checked(_ rules: FieldRule...) -> [EntryField] { self.each { $0.rules += rules } }

    /// The same fields of `service-defaults`, but these gateways warn that they have no effect.
    func ignored(by gateways: IgnoringGateways) -> [EntryField] { self.each { $0.ignoredBy = gateways } }

    /// The paths of all single values, such as `Routes.Match.HTTP.PathExact`.
    var paths: [String] {
        self.flatMap { field in field.shape.fields?.paths.map { "\(field.name).\($0)" } ?? [field.name] }
    }

    private func each(_ change: (inout EntryField) -> Void) -> [EntryField] {
        var fields = self
        for place in fields.indices { change(&fields[place]) }
        return fields
    }
}
