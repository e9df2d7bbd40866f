import JSON

extension HCLValue {
    /// The value as compact JSON, with the fields in their order. Parsing it gives an equal value.
    public var json: String { String(decoding: JSONValue(self).encoded(escaping: .minimal), as: UTF8.self) }

    /// Converts JSON to the tree type of configuration files.
    public init(json: JSONValue) { self.init(Self.content(of: json), at: .start) }

    private static func content(of json: JSONValue) -> Content {
        switch json {
        case .null: return .null
        case .bool(let flag): return .bool(flag)
        case .number(let text):
            // A number that does not fit stays text. Code that expects a number then refuses it.
            if let number = Int64(text) {
                return .integer(number)
            } else if let number = Double(text), number.isFinite {
                return .number(number)
            } else {
                return .text(text)
            }
        case .string(let text): return .text(text)
        case .array(let elements): return .list(elements.map { HCLValue(json: $0) })
        case .object(let fields):
            // If a field occurs twice, the last one counts.
            var last: [[UInt8]: Int] = [:]
            for (place, field) in fields.enumerated() { last[Array(field.name.utf8)] = place }
            return .object(
                fields.enumerated().filter { last[Array($0.element.name.utf8)] == $0.offset }
                    .map { HCLField($0.element.name, HCLValue(json: $0.element.value)) })
        }
    }
}

extension JSONValue {
    public init(_ value: HCLValue) {
        switch value.content {
        case .null: self = .null
        case .bool(let flag): self = .bool(flag)
        case .integer(let number): self = .number("\(number)")
        case .number(let number): self = .number("\(number)")
        case .text(let text): self = .string(text)
        case .list(let items): self = .array(items.map { JSONValue($0) })
        case .object(let fields): self = .object(fields.map { Field(name: $0.name, value: JSONValue($0.value)) })
        }
    }
}
