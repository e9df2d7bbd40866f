import FoundationEssentials
import JSON
import Units

/// Writes JSON with sorted keys.
public enum JSONText {
    public static func list(_ items: [String]) -> String { (try? self.of(items)) ?? "[]" }

    /// Indented, with `[]` for an empty list.
    public static func of(_ value: some Encodable) throws -> String {
        try self.indented(value).replacing("[\n\n]", with: "[]")
    }

    public static func indented(_ value: some Encodable) throws -> String {
        try self.text(value, [.prettyPrinted, .withoutEscapingSlashes])
    }

    public static func line(_ value: some Encodable) throws -> String { try self.text(value, .withoutEscapingSlashes) }

    /// In one line, for a request.
    public static func body(_ value: some Encodable) throws -> [UInt8] { Array(try self.text(value, []).utf8) }

    private static func text(_ value: some Encodable, _ format: JSONEncoder.OutputFormatting) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = format.union(.sortedKeys)
        return String(decoding: try encoder.encode(value), as: UTF8.self)
    }
}

extension JSONValue {
    /// Converts nested dictionaries and lists of texts, numbers, truth values and `JSONValue`s.
    public init(tree: Any) throws {
        switch tree {
        case let value as JSONValue: self = value
        case let text as String: self = .string(text)
        case let truth as Bool: self = .bool(truth)
        case let number as any BinaryInteger: self = .number("\(number)")
        case let number as Double: self = .number(String(number))
        case let list as [Any]: self = .array(try list.map(JSONValue.init(tree:)))
        case let fields as [String: Any]: self.init(try fields.mapValues(JSONValue.init(tree:)))
        default: throw CommandFailure("Error! A value of the type \(type(of: tree)) can't be written as JSON")
        }
    }
}
