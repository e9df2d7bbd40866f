import JSON
import Units

/// A field of one of Envoy's messages that users write as JSON, by the rules of "ProtoJSON" in Protobuf's documentation.
struct EnvoyField: Sendable {
    indirect enum Shape: Sendable {
        case text, flag, count, percent, duration
        /// A message whose only field has this shape. JSON has just the value.
        case wrapped(Shape)
        case message([EnvoyField])
        case list([EnvoyField])
        /// A `TraceProvider`.
        case provider
        /// Only Envoy reads it.
        case anything
    }

    enum Need: Sendable {
        case optional, required
        /// Exactly one of these fields of a message must be set.
        case oneOf
    }

    /// In snake_case.
    let name: String
    /// 0 if Serai never encodes the field by its number.
    let number: UInt64
    let shape: Shape
    let need: Need

    init(_ name: String, _ number: UInt64, _ shape: Shape, _ need: Need = .optional) {
        (self.name, self.number, self.shape, self.need) = (name, number, shape, need)
    }

    func isSpelled(_ written: String) -> Bool {
        let words: [Substring] = self.name.split(separator: "_")
        let later: [String] = words.dropFirst().map { $0.prefix(1).uppercased() + $0.dropFirst() }
        return written == self.name || written == String(words[0]) + later.joined()
    }
}

/// Checks JSON against `EnvoyField`s. Each error begins with the path of its field.
struct EnvoyJSONReader {
    /// True lets unknown fields pass.
    var isOpen = false
    /// True if something has passed without a check.
    private(set) var hasUnchecked = false

    init(isOpen: Bool = false) { self.isOpen = isOpen }

    /// Protobuf nests 100 messages at most, and each level of JSON becomes three.
    static func parse(_ text: String) throws(ConfigEntryError) -> JSONValue {
        guard text.utf8.count <= 65_536 else { throw .invalid("it must have at most 64 KiB") }
        do throws(JSONError) {
            return try JSONValue.parseWhole(Array(text.utf8), maximumDepth: 24)
        } catch {
            throw .invalid("it is not JSON: \(error.text)")
        }
    }

    /// Returns the fields that are set. Known ones have their names in snake_case.
    /// - Parameter path: "", or ends with a dot.
    mutating func message(
        _ value: JSONValue, _ shape: [EnvoyField], at path: String
    ) throws(ConfigEntryError) -> [String: JSONValue] {
        let whole = path.isEmpty ? "it" : String(path.dropLast())
        guard case .object(let written) = value else { throw .invalid("\(whole) must be an object") }
        var (fields, seen): ([String: JSONValue], Set<String>) = ([:], [])
        for field in written {
            let known = shape.first { $0.isSpelled(field.name) }
            let name = known?.name ?? field.name
            guard seen.insert(name).inserted else { throw .invalid("\(path)\(name) is there twice") }
            if let known {
                if !field.value.isNull { fields[name] = try self.value(field.value, known.shape, at: path + name) }
            } else if self.isOpen {
                (fields[name], self.hasUnchecked) = (field.value, true)
            } else {
                let names: String = shape.map(\.name).joined(separator: ", ")
                throw .invalid("\(whole) has no field \(quote(name))" + (shape.isEmpty ? "" : "; it has \(names)"))
            }
        }
        for field in shape where field.need == .required && (fields[field.name] ?? .string("")) == .string("") {
            throw .invalid("\(path)\(field.name) is required")
        }
        let choices: [String] = shape.filter { $0.need == .oneOf }.map(\.name)
        guard choices.isEmpty || choices.count(where: { fields[$0] != nil }) == 1 else {
            throw .invalid("\(whole) needs exactly one of \(choices.joined(separator: ", "))")
        }
        return fields
    }

    private mutating func value(
        _ value: JSONValue, _ shape: EnvoyField.Shape, at path: String
    ) throws(ConfigEntryError) -> JSONValue {
        switch shape {
        case .text:
            guard value.text != nil else { throw .invalid("\(path) must be text") }
        case .flag:
            guard case .bool = value else { throw .invalid("\(path) must be true or false") }
        case .count:
            guard value.decimal.flatMap({ UInt32(exactly: $0) }) != nil else {
                throw .invalid("\(path) must be a whole number from 0 to \(UInt32.max)")
            }
        case .percent:
            guard let share = value.decimal, (0...100).contains(share) else {
                throw .invalid("\(path) must be a number from 0 to 100")
            }
        case .duration:
            guard value.text.map(Self.isSeconds) == true else {
                throw .invalid("\(path) must be seconds, such as \"0.25s\"")
            }
        case .wrapped(let inner): return try self.value(value, inner, at: path)
        case .message(let fields): return JSONValue(try self.message(value, fields, at: path + "."))
        case .list(let fields):
            guard case .array(let written) = value else { throw .invalid("\(path) must be a list") }
            var items: [JSONValue] = []
            for item in written {
                items.append(JSONValue(try self.message(item, fields, at: "\(path)[\(items.count)].")))
            }
            return .array(items)
        case .provider: return try TraceProvider(value, at: path + ".").forListeners
        case .anything: self.hasUnchecked = true
        }
        return value
    }

    private static func isSeconds(_ text: String) -> Bool {
        let parts: [Substring] = text.dropLast().split(separator: ".", omittingEmptySubsequences: false)
        return text.hasSuffix("s") && parts.count <= 2
            && parts.allSatisfy { (1...9).contains($0.count) && $0.utf8.allSatisfy { (0x30...0x39).contains($0) } }
    }
}

extension JSONValue {
    /// A number may be written as text.
    var decimal: Double? {
        switch self {
        case .number(let text), .string(let text): Double(text)
        case .null, .bool, .array, .object: nil
        }
    }
}
