import Units

/// Reads the fields of a JSON object like Go's decoder reads them into a struct. Names are compared without case, the
/// last occurrence counts, `null` keeps the default, and unknown fields are ignored. Errors contain the field's name.
public struct JSONFields: Sendable {
    private let fields: [JSONValue.Field]
    /// True to accept names in `snake_case` too, as in the definitions of services and checks.
    private let snake: Bool

    public init(_ fields: [JSONValue.Field], snake: Bool = false) {
        self.fields = fields
        self.snake = snake
    }

    /// `type` is the expected type in the error message.
    public init(_ value: JSONValue, type: String, snake: Bool = false) throws(JSONError) {
        switch value {
        case .object(let fields): self.init(fields, snake: snake)
        case .null: self.init([], snake: snake)
        case .bool, .number, .string, .array:
            throw JSONError("json: cannot unmarshal \(value.kind) into Go value of type \(type)")
        }
    }

    /// Throws for unknown fields, which transactions don't allow.
    public func refuseOthers(than names: [String]) throws(JSONError) {
        for field in self.fields where !names.contains(where: { self.matches(field.name, $0) }) {
            throw JSONError("json: unknown field \"\(field.name)\"")
        }
    }

    /// Refuses all namespaces and partitions except `default`, because others are part of Consul's enterprise edition.
    /// - Parameter why: true to include the reason in the error, false for only the field's name. Consul's routes differ.
    public func refuseEnterpriseFields(tellingWhy why: Bool = false) throws(JSONError) {
        for (name, what) in [("Namespace", "Namespaces"), ("Partition", "Partitions")] {
            guard let value = self[name], value != .string(""), value != .string("default") else { continue }
            throw JSONError(
                "json: unknown field \"\(name)\"" + (why ? " - \(what) are a Consul Enterprise feature" : ""))
        }
    }

    /// Nil when the field is missing or `null`.
    public subscript(name: String) -> JSONValue? {
        for field in self.fields.reversed() where self.matches(field.name, name) {
            return field.value.isNull ? nil : field.value
        }
        return nil
    }

    /// The value of the first of these names that exists.
    public subscript(first names: String...) -> JSONValue? {
        for name in names {
            if let value = self[name] { return value }
        }
        return nil
    }

    /// True even if the field is `null`.
    public func has(_ name: String) -> Bool {
        self.fields.contains { self.matches($0.name, name) }
    }

    private func matches(_ written: String, _ wanted: String) -> Bool {
        var left = written.utf8.makeIterator()
        var right = wanted.utf8.makeIterator()
        while true {
            var a = left.next()
            if self.snake { while a == UInt8(ascii: "_") { a = left.next() } }
            let b = right.next()
            guard let a, let b else { return a == nil && b == nil }
            if lowered(a) != lowered(b) { return false }
        }
    }

    public func string(_ name: String) throws(JSONError) -> String {
        guard let value = self[name] else { return "" }
        guard case .string(let text) = value else { throw self.mismatch(value, name, "string") }
        return text
    }

    /// Decodes a string in Base64.
    public func bytes(_ name: String) throws(JSONError) -> [UInt8] {
        let text = try self.string(name)
        do {
            return try Base64.decode(text)
        } catch {
            throw JSONError("illegal base64 data at input byte \(error.position)")
        }
    }

    public func bool(_ name: String, default missing: Bool = false) throws(JSONError) -> Bool {
        guard let value = self[name] else { return missing }
        guard case .bool(let flag) = value else { throw self.mismatch(value, name, "bool") }
        return flag
    }

    public func uint64(_ name: String) throws(JSONError) -> UInt64 {
        guard let value = self[name] else { return 0 }
        guard case .number(let text) = value else { throw self.mismatch(value, name, "uint64") }
        guard let number = UInt64(text) else {
            throw JSONError("json: cannot unmarshal number \(text) into Go struct field .\(name) of type uint64")
        }
        return number
    }

    /// Decodes a port, weight or count from 0 to 2^31-1.
    public func count(_ name: String, default missing: UInt32 = 0) throws(JSONError) -> UInt32 {
        guard let value = self[name] else { return missing }
        guard case .number(let text) = value else { throw self.mismatch(value, name, "int") }
        guard let number = Int32(text), number >= 0 else {
            throw JSONError("json: cannot unmarshal number \(text) into Go struct field .\(name) of type int")
        }
        return UInt32(number)
    }

    public func strings(_ name: String) throws(JSONError) -> [String] {
        guard let value = self[name] else { return [] }
        guard case .array(let elements) = value else { throw self.mismatch(value, name, "[]string") }
        var texts: [String] = []
        texts.reserveCapacity(elements.count)
        for element in elements {
            switch element {
            case .string(let text): texts.append(text)
            case .null: texts.append("")
            case .bool, .number, .array, .object: throw self.mismatch(element, name, "string")
            }
        }
        return texts
    }

    public func stringMap(_ name: String) throws(JSONError) -> [String: String] {
        guard let value = self[name] else { return [:] }
        guard case .object(let fields) = value else { throw self.mismatch(value, name, "map[string]string") }
        var map: [String: String] = [:]
        for field in fields {
            switch field.value {
            case .string(let text): map[field.name] = text
            case .null: map[field.name] = ""
            case .bool, .number, .array, .object: throw self.mismatch(field.value, name, "string")
            }
        }
        return map
    }

    public func object(_ name: String, type: String) throws(JSONError) -> JSONFields? {
        guard let value = self[name] else { return nil }
        guard case .object(let fields) = value else { throw self.mismatch(value, name, type) }
        return JSONFields(fields, snake: self.snake)
    }

    /// Nil when the field is missing or `null`.
    public func objects(_ name: String, type: String) throws(JSONError) -> [JSONFields]? {
        guard let value = self[name] else { return nil }
        guard case .array(let elements) = value else { throw self.mismatch(value, name, "[]\(type)") }
        var objects: [JSONFields] = []
        for element in elements {
            switch element {
            case .object(let fields): objects.append(JSONFields(fields, snake: self.snake))
            case .null: objects.append(JSONFields([], snake: self.snake))
            case .bool, .number, .string, .array: throw self.mismatch(element, name, type)
            }
        }
        return objects
    }

    /// The fields of a map in their written order.
    public func entries(_ name: String, type: String) throws(JSONError) -> [JSONValue.Field] {
        guard let value = self[name] else { return [] }
        guard case .object(let fields) = value else { throw self.mismatch(value, name, type) }
        return fields
    }

    /// Decodes a duration in Go's text format, or a number of nanoseconds. Nil when the field is missing.
    public func duration(_ name: String) throws(JSONError) -> Nanoseconds? {
        guard let value = self[name] else { return nil }
        switch value {
        case .string(let text):
            guard let duration = GoDuration.parse(text) else { throw JSONError(durationFault(text)) }
            return duration
        case .number(let text):
            guard let number = Double(text), number >= 0, number < 9.2e18 else {
                throw JSONError(
                    "json: cannot unmarshal number \(text) into Go struct field .\(name) of type time.Duration")
            }
            return Nanoseconds(UInt64(text) ?? UInt64(number))
        case .null, .bool, .array, .object:
            throw self.mismatch(value, name, "time.Duration")
        }
    }

    public func mismatch(_ value: JSONValue, _ name: String, _ type: String) -> JSONError {
        JSONError("json: cannot unmarshal \(value.kind) into Go struct field .\(name) of type \(type)")
    }
}

/// The reason why a text is not a valid duration, in Go's wording.
public func durationFault(_ text: String) -> String {
    let isNumber = !text.isEmpty && text.utf8.allSatisfy { (0x30...0x39).contains($0) }
    return "time: \(isNumber ? "missing unit in" : "invalid") duration \"\(text)\""
}
