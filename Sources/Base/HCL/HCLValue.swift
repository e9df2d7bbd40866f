/// A position in a document. Line and column start at 1. A column is one Unicode scalar.
public struct HCLPosition: Sendable, Hashable, CustomStringConvertible {
    public var line: Int
    public var column: Int

    public init(line: Int, column: Int) {
        self.line = line
        self.column = column
    }

    public static let start = HCLPosition(line: 1, column: 1)

    public var description: String { "\(self.line):\(self.column)" }
}

/// A value with its position.
public struct HCLValue: Sendable, Equatable {
    public enum Content: Sendable, Equatable {
        /// Exists only in JSON.
        case null
        case bool(Bool)
        case integer(Int64)
        /// The number is always finite.
        case number(Double)
        case text(String)
        case list([HCLValue])
        /// The fields, in the original order. Each name occurs once.
        case object([HCLField])
    }

    public var content: Content
    public var position: HCLPosition

    public init(_ content: Content, at position: HCLPosition = .start) {
        self.content = content
        self.position = position
    }

    /// The fields of an object; nil for other values.
    public var fields: [HCLField]? {
        if case .object(let fields) = self.content { fields } else { nil }
    }

    /// The value of the field with exactly this name.
    public subscript(name: String) -> HCLValue? {
        self.fields?.first { $0.name.utf8.count == name.utf8.count && $0.name.utf8.elementsEqual(name.utf8) }?.value
    }

    /// The type's name for users.
    public var kind: String {
        switch self.content {
        case .null: "null"
        case .bool: "true or false"
        case .integer: "a whole number"
        case .number: "a number"
        case .text: "text"
        case .list: "a list"
        case .object: "an object"
        }
    }

    /// Compares the values without their positions.
    public func says(_ other: HCLValue) -> Bool {
        switch (self.content, other.content) {
        case (.list(let left), .list(let right)):
            left.count == right.count && zip(left, right).allSatisfy { $0.says($1) }
        case (.object(let left), .object(let right)):
            left.count == right.count
                && zip(left, right).allSatisfy { $0.name.utf8.elementsEqual($1.name.utf8) && $0.value.says($1.value) }
        case (.text(let left), .text(let right)):
            left.utf8.elementsEqual(right.utf8)
        default:
            self.content == other.content
        }
    }
}

/// A field of an object.
public struct HCLField: Sendable, Equatable {
    public var name: String
    public var position: HCLPosition
    public var value: HCLValue

    public init(_ name: String, _ value: HCLValue, at position: HCLPosition = .start) {
        self.name = name
        self.position = position
        self.value = value
    }
}

/// An object that is being built. If a name occurs twice, the later value wins. Two objects with the same name become a
/// list of both, because HCL writes lists of blocks this way.
struct FieldList {
    private(set) var fields: [HCLField] = []
    /// The positions by name. The key is an array of bytes, because Swift treats different encodings of a letter as equal text.
    private var places: [[UInt8]: Int] = [:]
    /// The positions of lists that were built from repeated objects. Further objects are appended to them.
    private var grown: Set<Int> = []

    /// Returns true if the field replaces an earlier one.
    mutating func add(_ field: HCLField, joiningObjects: Bool) -> Bool {
        let key = Array(field.name.utf8)
        guard let place = self.places[key] else {
            self.places[key] = self.fields.count
            self.fields.append(field)
            return false
        }
        if joiningObjects, field.value.fields != nil, self.join(field.value, at: place) { return false }
        self.grown.remove(place)
        self.fields[place] = field
        return true
    }

    private mutating func join(_ value: HCLValue, at place: Int) -> Bool {
        switch self.fields[place].value.content {
        case .object:
            let first = self.fields[place].value
            self.fields[place].value = HCLValue(.list([first, value]), at: first.position)
            self.grown.insert(place)
            return true
        case .list(var items) where self.grown.contains(place):
            // Remove the other reference to the list first, so that appending does not copy it.
            self.fields[place].value.content = .null
            items.append(value)
            self.fields[place].value.content = .list(items)
            return true
        case .null, .bool, .integer, .number, .text, .list:
            return false
        }
    }
}
