import HCL
import Units

/// Converts an entry from user input to its written form (see `EntryForms.swift`). It accepts the same variants as Consul:
/// text for numbers, a single value for a list, and a list with one element for a single value, because HCL writes blocks
/// that way.
struct EntryReader {
    /// The paths of the first fields that the kind does not have, and the number of all.
    private(set) var unknown: [String] = []
    private var unknownCount = 0
    /// True accepts unknown fields with an empty value. Go's clients send all fields of their version.
    var skipsBlanks: Bool = false
    /// The paths of the first such fields.
    private(set) var skipped: [String] = []

    func refuseUnknown() throws(ConfigEntryError) {
        if self.unknown.isEmpty { return }
        if self.unknown.count == 1 { throw .malformed("invalid config key \(quote(self.unknown[0]))") }
        let lines = self.unknown.map { "\t* invalid config key \(quote($0))\n" }
        throw .malformed("\(self.unknownCount) errors occurred:\n\(lines.joined())\n")
    }

    private static let mostShown = 32
    private static let longestName = 512

    /// The result has no field whose value is null.
    mutating func object(
        _ written: [HCLField], _ shape: [EntryField], at path: String
    ) throws(ConfigEntryError) -> [HCLField] {
        var found: [Int: HCLField] = [:]
        var scopes: [String: HCLValue] = [:]
        for field in written {
            // If a field occurs twice, the later one counts.
            if let place = shape.firstIndex(where: { Self.isSame(field.name, $0.name) }) {
                found[place] = field
            } else if let name = Self.scopeNames.first(where: { $0.asciiLowercased == field.name.asciiLowercased }) {
                scopes[name] = try Self.scope(field, at: path)
            } else if !path.isEmpty || !Self.ignoredNames.contains(field.name.asciiLowercased) {
                if self.skipsBlanks, Self.isUnset(field.value) {
                    if self.skipped.count < Self.mostShown { self.skipped.append(path + field.name) }
                    continue
                }
                self.unknownCount += 1
                if self.unknownCount <= Self.mostShown { self.unknown.append(path + field.name) }
            }
        }
        var fields: [HCLField] = []
        for (place, wanted) in shape.enumerated() {
            guard let field = found[place], field.value.content != .null else { continue }
            let value = try self.value(field.value, wanted.shape, at: path + wanted.name)
            if value.content != .null { fields.append(HCLField(wanted.name, value)) }
        }
        return fields + Self.scopeNames.compactMap { name in scopes[name].map { HCLField(name, $0) } }
    }

    /// Fields that the API adds to its output. Kinds with a single entry have no `Name` field.
    private static let ignoredNames = ["createindex", "modifyindex", "hash", "name"]

    /// Every object may have these fields. They change nothing.
    private static let scopeNames = ["Namespace", "Partition", "SamenessGroup"]

    /// Accepts only the default namespace and partition. Nil for an empty value that is no text.
    private static func scope(_ field: HCLField, at path: String) throws(ConfigEntryError) -> HCLValue? {
        if [.text("default"), .text("")].contains(field.value.content) { return HCLValue(field.value.content) }
        if field.value.isZero { return nil }
        throw .malformed(
            "invalid config key \(quote(path + field.name)): namespaces, partitions and sameness groups are Consul Enterprise features"
        )
    }

    /// Go's clients write a duration of zero as "0s".
    private static func isUnset(_ value: HCLValue) -> Bool {
        value.isZero || value.content == .text("0s") || value.fields?.allSatisfy { Self.isUnset($0.value) } == true
    }

    /// Ignores case and underscores.
    static func isSame(_ written: String, _ name: String) -> Bool {
        written.asciiLowercased.utf8.lazy.filter { $0 != 0x5F }
            .elementsEqual(name.asciiLowercased.utf8.lazy.filter { $0 != 0x5F })
    }

    private mutating func value(
        _ value: HCLValue, _ shape: EntryShape, at path: String
    ) throws(ConfigEntryError) -> HCLValue {
        switch shape {
        case .anything: return value.withoutPositions
        case .texts:
            return HCLValue(
                .list(try self.items(value) { item, _ throws(ConfigEntryError) in try Self.text(item, at: path) }))
        case .integers:
            return HCLValue(
                .list(try self.items(value) { item, _ throws(ConfigEntryError) in try Self.integer(item, at: path) }))
        case .list(let fields):
            return HCLValue(
                .list(
                    try self.items(value) { item, place throws(ConfigEntryError) in
                        try self.fields(item, fields, at: "\(path)[\(place)]")
                    }))
        case .text, .flag, .integer, .decimal, .duration, .signedDuration, .textMap, .settings, .object, .map: break
        }
        // In HCL, a single block becomes a list with one element.
        if case .list(let items) = value.content {
            guard items.count == 1 else { throw Self.mismatch(value, shape, at: path) }
            return try self.value(items[0], shape, at: path)
        }
        switch shape {
        case .text: return try Self.text(value, at: path)
        case .flag: return try Self.flag(value, at: path)
        case .integer: return try Self.integer(value, at: path)
        case .decimal: return try Self.decimal(value, at: path)
        case .duration: return try Self.duration(value, at: path)
        case .signedDuration: return try Self.signedDuration(value, at: path)
        case .object(let fields): return try self.fields(value, fields, at: path)
        case .settings:
            guard value.fields != nil else { throw Self.mismatch(value, shape, at: path) }
            return value.withoutPositions
        case .textMap:
            return try self.named(value, shape, at: path) { item, path throws(ConfigEntryError) in
                try Self.text(item, at: path)
            }
        case .map(let fields):
            // The path of everything below a name contains that name.
            if value.fields?.contains(where: { $0.name.utf8.count > Self.longestName }) == true {
                throw .malformed("'\(path)' has a name of more than \(Self.longestName) bytes")
            }
            return try self.named(value, shape, at: path) { item, path throws(ConfigEntryError) in
                try self.fields(item, fields, at: path)
            }
        case .anything, .texts, .integers, .list: return value
        }
    }

    private mutating func fields(
        _ value: HCLValue, _ shape: [EntryField], at path: String
    ) throws(ConfigEntryError) -> HCLValue {
        if case .list(let items) = value.content, items.count == 1 { return try self.fields(items[0], shape, at: path) }
        if value.content == .null { return HCLValue(.object([])) }
        guard let written = value.fields else { throw Self.mismatch(value, .object([]), at: path) }
        return HCLValue(.object(try self.object(written, shape, at: path + ".")))
    }

    private func items(
        _ value: HCLValue, _ read: (HCLValue, Int) throws(ConfigEntryError) -> HCLValue
    ) throws(ConfigEntryError) -> [HCLValue] {
        guard case .list(let items) = value.content else { return [try read(value, 0)] }
        var all: [HCLValue] = []
        for (place, item) in items.enumerated() { all.append(try read(item, place)) }
        return all
    }

    private func named(
        _ value: HCLValue, _ shape: EntryShape, at path: String,
        _ read: (HCLValue, String) throws(ConfigEntryError) -> HCLValue
    ) throws(ConfigEntryError) -> HCLValue {
        guard let written = value.fields else { throw Self.mismatch(value, shape, at: path) }
        var fields: [HCLField] = []
        for field in written { fields.append(HCLField(field.name, try read(field.value, "\(path)[\(field.name)]"))) }
        // Go writes maps in the order of their keys.
        return HCLValue(.object(fields.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }))
    }
}

// MARK: - Single values

extension EntryReader {
    private static func text(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        switch value.content {
        case .text(let text): return HCLValue(.text(text))
        case .integer(let number): return HCLValue(.text("\(number)"))
        case .number(let number): return HCLValue(.text("\(number)"))
        case .bool(let flag): return HCLValue(.text(flag ? "1" : "0"))
        case .null: return HCLValue(.text(""))
        case .list, .object: throw self.mismatch(value, .text, at: path)
        }
    }

    private static func flag(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        switch value.content {
        case .bool(let flag): return HCLValue(.bool(flag))
        case .integer(let number): return HCLValue(.bool(number != 0))
        case .text("true"), .text("True"), .text("TRUE"), .text("1"): return HCLValue(.bool(true))
        case .text("false"), .text("False"), .text("FALSE"), .text("0"), .text(""): return HCLValue(.bool(false))
        case .text, .number, .null, .list, .object: throw self.mismatch(value, .flag, at: path)
        }
    }

    private static func integer(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        switch value.content {
        case .integer(let number): return HCLValue(.integer(number))
        case .number(let number) where number == number.rounded() && number.magnitude < 1e15:
            return HCLValue(.integer(Int64(number)))
        case .text(let text):
            guard let number = Int64(text) else { throw self.mismatch(value, .integer, at: path) }
            return HCLValue(.integer(number))
        case .bool, .number, .null, .list, .object: throw self.mismatch(value, .integer, at: path)
        }
    }

    private static func decimal(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        switch value.content {
        case .integer, .number: return HCLValue(value.content)
        case .text(let text):
            guard let number = Double(text), number.isFinite else { throw self.mismatch(value, .decimal, at: path) }
            return HCLValue(.number(number))
        case .bool, .null, .list, .object: throw self.mismatch(value, .decimal, at: path)
        }
    }

    /// Null for an empty text.
    private static func duration(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        let duration: Nanoseconds?
        switch value.content {
        case .integer(let number): duration = number < 0 ? nil : Nanoseconds(UInt64(number))
        case .text(""): return HCLValue(.null)
        case .text(let text): duration = GoDuration.parse(text)
        case .bool, .number, .null, .list, .object: throw self.mismatch(value, .duration, at: path)
        }
        guard let duration else {
            throw .malformed("error decoding '\(path)': \(value.json) is no duration, such as \"5s\" or \"1m30s\"")
        }
        return HCLValue(.text(GoDuration.format(duration)))
    }

    private static func signedDuration(_ value: HCLValue, at path: String) throws(ConfigEntryError) -> HCLValue {
        let positive: HCLValue
        switch value.content {
        case .integer(let number) where number < 0: positive = HCLValue(.integer(Int64(clamping: number.magnitude)))
        case .text(let text) where text.hasPrefix("-"): positive = HCLValue(.text(String(text.dropFirst())))
        default: return try self.duration(value, at: path)
        }
        let magnitude = try self.duration(positive, at: path)
        guard case .text(let text) = magnitude.content, text != "0s" else { return magnitude }
        return HCLValue(.text("-" + text))
    }

    private static func mismatch(_ value: HCLValue, _ shape: EntryShape, at path: String) -> ConfigEntryError {
        .malformed("'\(path)' expected \(shape.goName), got '\(value.goKind)'")
    }
}

extension EntryShape {
    fileprivate var goName: String {
        switch self {
        case .text: "type 'string'"
        case .flag: "type 'bool'"
        case .integer: "type 'int'"
        case .decimal: "type 'float32'"
        case .duration, .signedDuration: "type 'time.Duration'"
        case .texts, .integers, .list: "a slice"
        case .textMap, .map, .object, .anything, .settings: "a map"
        }
    }
}

extension HCLValue {
    fileprivate var withoutPositions: HCLValue {
        switch self.content {
        case .list(let items): HCLValue(.list(items.map(\.withoutPositions)))
        case .object(let fields): HCLValue(.object(fields.map { HCLField($0.name, $0.value.withoutPositions) }))
        case .null, .bool, .integer, .number, .text: HCLValue(self.content)
        }
    }
}

/// Quotes text like Go's `%q`, as long as it has a single line.
func quote(_ text: String) -> String { HCLValue(.text(text)).json }
