import HCL
import Units

/// Reads the fields of an object in a config entry. Missing fields and fields of another type read as empty.
struct EntryFields: Sendable {
    let value: HCLValue

    init(_ value: HCLValue) { self.value = value }

    private subscript(name: String) -> HCLValue.Content? { self.value[name]?.content }

    func has(_ name: String) -> Bool { self.value[name] != nil }

    func text(_ name: String) -> String { if case .text(let text) = self[name] { text } else { "" } }

    /// Nil if the object names a service of this mesh.
    var peer: String? { self.has("Peer") ? self.text("Peer") : nil }

    /// Tells the sources or overrides of one entry apart.
    var nameAndPeer: String { self.text("Peer") + "/" + self.text("Name").asciiLowercased }

    func flag(_ name: String) -> Bool { self[name] == .bool(true) }

    /// Nil for zero, too, because config entries do not distinguish the two.
    func integer(_ name: String) -> Int? {
        switch self[name] {
        case .integer(let number): number == 0 ? nil : Int(number)
        case .text(let text): Int(text).flatMap { $0 == 0 ? nil : $0 }
        default: nil
        }
    }

    /// For fields where zero differs from a missing value.
    func integerOrZero(_ name: String) -> Int? { self.has(name) ? self.integer(name) ?? 0 : nil }

    func decimal(_ name: String) -> Double {
        switch self[name] {
        case .integer(let number): Double(number)
        case .number(let number): number
        case .text(let text): Double(text) ?? .nan
        default: 0
        }
    }

    func duration(_ name: String) -> Nanoseconds? {
        let text = self.text(name)
        return text.isEmpty ? nil : GoDuration.parse(text)
    }

    /// Reads a number of milliseconds.
    func milliseconds(_ name: String) -> Nanoseconds? {
        self.integer(name).flatMap { $0 > 0 && $0 < 1 << 40 ? .milliseconds(UInt64($0)) : nil }
    }

    func texts(_ name: String) -> [String] {
        guard case .list(let items) = self[name] else { return [] }
        return items.compactMap { if case .text(let text) = $0.content { text } else { nil } }
    }

    func integers(_ name: String) -> [Int] {
        guard case .list(let items) = self[name] else { return [] }
        return items.compactMap { if case .integer(let number) = $0.content { Int(number) } else { nil } }
    }

    func textMap(_ name: String) -> [String: String] {
        var map: [String: String] = [:]
        for field in self.value[name]?.fields ?? [] {
            if case .text(let text) = field.value.content { map[field.name] = text }
        }
        return map
    }

    /// Empty when the object does not exist.
    func object(_ name: String) -> EntryFields { EntryFields(self.value[name] ?? HCLValue(.object([]))) }

    func list(_ name: String) -> [EntryFields] {
        guard case .list(let items) = self[name] else { return [] }
        return items.map { EntryFields($0) }
    }

    /// For an object whose keys are data.
    func entries(_ name: String) -> [(name: String, fields: EntryFields)] {
        (self.value[name]?.fields ?? []).map { ($0.name, EntryFields($0.value)) }
    }

    var isEmpty: Bool { self.value.fields?.isEmpty ?? true }
}

extension HCLValue {
    /// The type's name in Go's error messages.
    var goKind: String {
        switch self.content {
        case .null: "nil"
        case .bool: "bool"
        case .integer: "int"
        case .number: "float64"
        case .text: "string"
        case .list: "slice"
        case .object: "map"
        }
    }

    /// The levels below this value.
    var depth: Int {
        switch self.content {
        case .object(let fields): fields.reduce(0) { max($0, 1 + $1.value.depth) }
        case .list(let items): items.reduce(0) { max($0, 1 + $1.depth) }
        case .null, .bool, .integer, .number, .text: 0
        }
    }

    /// True for Go's zero values.
    var isZero: Bool {
        switch self.content {
        case .null, .bool(false), .integer(0): true
        case .number(let number): number == 0
        case .text(let text): text.isEmpty
        case .list(let items): items.isEmpty
        case .object(let fields): fields.isEmpty
        case .bool, .integer: false
        }
    }
}
