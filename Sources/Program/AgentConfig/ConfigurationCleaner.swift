import HCL
import TextFiles
import Units

/// Checks one configuration layer for unknown keys, wrong types, and Consul's keys that we don't support. It leaves
/// out each field with a problem, and continues with the next.
struct ConfigurationCleaner {
    let source: ConfigurationReader.Source
    private(set) var warnings: [String] = []
    private(set) var problems: [AgentConfigurationError] = []
    /// The paths of the fields that were left out. For a misspelt key, it is the path that was probably meant.
    private(set) var lost: [String] = []
    private(set) var origins: [String: String] = [:]
    /// The paths of the ignored keys that are not turned off.
    private(set) var ignored: Set<String> = []
    private(set) var services: [ConfigurationReader.Definition] = []
    private(set) var checks: [ConfigurationReader.Definition] = []
    private(set) var watches: [ConfigurationReader.Definition] = []
    /// The values of old keys, which go to their new keys at the end.
    private var renamed: [(key: OldConfigurationKey, value: ConfigurationValue, place: String)] = []

    init(source: ConfigurationReader.Source) { self.source = source }

    mutating func clean(_ layer: HCLValue) -> ConfigurationValue {
        var clean = self.block(layer.fields ?? [], "", path: "")
        for (key, value, place) in self.renamed {
            if clean.value(at: key.newer) == nil { self.origins[key.newer] = place }
            clean = key.put(value, into: clean)
        }
        return clean
    }

    private mutating func lose(_ path: String, _ problem: AgentConfigurationError) {
        self.problems.append(problem)
        self.lost.append(path)
    }

    private mutating func block(_ fields: [HCLField], _ vocabulary: String, path: String) -> ConfigurationValue {
        guard let keys = ConfigurationKeys.vocabularies[vocabulary] else { return .object([:]) }
        var clean: [String: ConfigurationValue] = [:]
        for field in fields {
            // JSON has no comments, so Consul's users write them under these keys.
            if field.name == "_comment" || field.name == "//" { continue }
            guard let key = keys[field.name] else {
                self.refuse(unknown: field, among: keys, path: path)
                continue
            }
            // The API's decoder needs its own spelling. All other keys are read by the names in the vocabulary.
            let name = vocabulary.hasPrefix("<") && keys.takesCamelCase ? Self.camelCase(key.name) : key.name
            let whole = path.isEmpty ? key.name : path + "." + key.name
            if field.value.content == .null { continue }
            do throws(AgentConfigurationError) {
                if vocabulary.isEmpty, let kind = Definitions(rawValue: key.name) {
                    try self.keep(field.value, kind, path: whole)
                    continue
                }
                guard try self.isTaken(key, field, path: whole), !self.isRenamed(field, path: whole) else { continue }
                clean[name] = try self.value(field.value, key.shape, path: whole)
                if case .file = self.source { self.origins[whole] = self.source.place(field.position) }
            } catch {
                self.lose(whole, error)
            }
        }
        // In the API, `check` is one object. In files it may occur several times, and Consul puts these checks after
        // those in `checks`.
        if vocabulary == "<service>", case .list(let single) = clean.removeValue(forKey: "Check") {
            clean["Checks"] = (clean["Checks"] ?? .list([])).merged(with: .list(single))
        }
        return .object(clean)
    }

    /// Warns about keys that are ignored, and throws for keys that are refused.
    private mutating func isTaken(
        _ key: ConfigurationKey, _ field: HCLField, path: String
    ) throws(AgentConfigurationError) -> Bool {
        switch key.support {
        case .used, .live, .spokenFor:
            return true
        case .ignored:
            if !key.names.isEmpty { _ = try self.value(field.value, key.shape, path: path) }
            self.warnings.append("\(self.source.place(field.position)): \(path) has no effect: \(key.about)")
            if !Self.isOff(field.value) { self.ignored.insert(path) }
            // The ignored key's value may still say what another key means.
            return key.setting != nil
        case .refused:
            guard Self.isOff(field.value) || field.value.content == .text(key.standard) else {
                throw .lacking(key: path, why: key.about, place: self.source.place(field.position))
            }
            return false
        }
    }

    /// Warns about an old key. Returns true if its value goes to the new key.
    private mutating func isRenamed(_ field: HCLField, path: String) -> Bool {
        guard let old = ConfigurationKeys.old.first(where: { $0.path == path }) else { return false }
        let place = self.source.place(field.position)
        self.warnings.append("\(place): \(old.advice)")
        guard let shape = old.shape else { return false }
        // Templates write an empty value for a key that is not wanted.
        if shape != .flag, Self.isOff(field.value) { return true }
        do throws(AgentConfigurationError) {
            let value = try self.value(field.value, shape, path: path)
            self.renamed.append((old, value, place))
        } catch {
            self.lose(old.newer, error)
        }
        return true
    }

    private mutating func refuse(unknown field: HCLField, among keys: ConfigurationVocabulary, path: String) {
        let place = self.source.place(field.position)
        let isDefinition = ["service", "services", "check", "checks", "watches"].contains(path)
        if isDefinition, field.value.fields != nil, ConfigurationKeys.nearest(to: field.name, among: keys.names) == nil
        {
            let why = "can't have a label; write name = \"\(field.name)\" within the block"
            return self.lose(path, .invalid(key: path, why: why, place: place))
        }
        let prefix = path.isEmpty ? "" : path + "."
        let near = ConfigurationKeys.nearest(to: field.name.lowercased(), among: keys.names).map { prefix + $0 }
        let problem: AgentConfigurationError = .unknownKey(key: prefix + field.name, nearest: near, place: place)
        self.problems.append(problem)
        if let near { self.lost.append(near) }
    }

    // MARK: definitions

    private enum Definitions: String {
        case service, services, check, checks, watches

        var vocabulary: String {
            switch self {
            case .service, .services: "<service>"
            case .check, .checks: "<check>"
            case .watches: "<watch>"
            }
        }
    }

    private mutating func keep(
        _ value: HCLValue, _ kind: Definitions, path: String
    ) throws(AgentConfigurationError) {
        for item in try self.items(value, path: path) {
            let before = self.lost.count
            let clean = self.block(item.fields ?? [], kind.vocabulary, path: path)
            let definition = ConfigurationReader.Definition(
                value: clean, place: self.source.place(item.position), isWhole: self.lost.count == before)
            switch kind {
            case .service, .services: self.services.append(definition)
            case .check, .checks: self.checks.append(definition)
            case .watches: self.watches.append(definition)
            }
        }
    }

    /// Converts a key to the API's spelling: `local_bind_port` becomes `LocalBindPort`.
    private static func camelCase(_ name: String) -> String {
        name.split(separator: "_").map { $0 == "id" ? "ID" : $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    }

    // MARK: values

    private mutating func value(
        _ value: HCLValue, _ shape: ConfigurationShape, path: String
    ) throws(AgentConfigurationError) -> ConfigurationValue {
        self.warnOfOddSpaces(value, path: path)
        switch (shape, value.content) {
        case (.any, _), (.flag, .bool), (.count, .integer), (.number, .integer), (.number, .number), (.text, .text):
            return Self.plain(value)
        case (.count, .number(let number)) where number.rounded() == number && abs(number) < 1e15:
            return .integer(Int64(number))
        case (.duration, .text(let text)):
            if !text.isEmpty, GoDuration.parse(text) == nil {
                throw .invalid(key: path, why: GoDuration.complaint(text), place: self.source.place(value.position))
            }
            return .text(text)
        case (.texts, .text):
            return .list([Self.plain(value)])
        case (.texts, .list(let items)):
            try self.demandTexts(items, path: path, shape)
            return Self.plain(value)
        case (.textMap, _):
            return try self.mapped(value, .text, path: path)
        case (.textsMap, _):
            return try self.mapped(value, .texts, path: path)
        case (.map(let vocabulary), _):
            return try self.mapped(value, .block(vocabulary), path: path)
        case (.block(let vocabulary), _):
            return self.block(try self.object(value, path: path).fields ?? [], vocabulary, path: path)
        case (.blocks(let vocabulary), _):
            var list: [ConfigurationValue] = []
            for item in try self.items(value, path: path) {
                let before = self.lost.count
                let clean = self.block(item.fields ?? [], vocabulary, path: path)
                // An item that has lost a field is left out. The block around it can then be checked without it.
                if self.lost.count == before {
                    list.append(clean)
                } else {
                    self.lost.removeLast(self.lost.count - before)
                }
            }
            return .list(list)
        case (_, .list(let items)) where items.count == 1 && items[0].fields == nil:
            // Consul takes a list with one item for this item.
            return try self.value(items[0], shape, path: path)
        case (.flag, _), (.count, _), (.number, _), (.text, _), (.duration, _), (.texts, _):
            throw self.wrong(value, shape.words, path: path)
        }
    }

    private mutating func mapped(
        _ value: HCLValue, _ shape: ConfigurationShape, path: String
    ) throws(AgentConfigurationError) -> ConfigurationValue {
        var found: [String: ConfigurationValue] = [:]
        for field in try self.object(value, path: path).fields ?? [] {
            do throws(AgentConfigurationError) {
                found[field.name] = try self.value(field.value, shape, path: path + "." + field.name)
            } catch {
                self.lose(path + "." + field.name, error)
            }
        }
        return .object(found)
    }

    /// An odd space makes another token, name or path than the one that the user sees.
    private mutating func warnOfOddSpaces(_ value: HCLValue, path: String) {
        let items = if case .list(let items) = value.content { items } else { [value] }
        for item in items {
            guard case .text(let text) = item.content, let space = PlainText.oddSpace(around: text) else { continue }
            self.warnings.append("\(self.source.place(item.position)): \(path) begins or ends with a \(space)")
        }
    }

    /// Returns a single object. HCL may also represent it as a list with one item.
    private func object(_ value: HCLValue, path: String) throws(AgentConfigurationError) -> HCLValue {
        switch value.content {
        case .object:
            return value
        case .list(let items) where items.count == 1 && items[0].fields != nil:
            return items[0]
        case .list(let items) where items.count > 1 && items.allSatisfy({ $0.fields != nil }):
            let place = self.source.place(items[1].position)
            throw .invalid(
                key: path, why: "must be one block, but there are \(items.count)", place: place)
        case .null, .bool, .integer, .number, .text, .list:
            throw self.wrong(value, "an object", path: path)
        }
    }

    private func items(_ value: HCLValue, path: String) throws(AgentConfigurationError) -> [HCLValue] {
        switch value.content {
        case .object:
            return [value]
        case .list(let items):
            for item in items where item.fields == nil { throw self.wrong(item, "an object in a list", path: path) }
            return items
        case .null, .bool, .integer, .number, .text:
            throw self.wrong(value, ConfigurationShape.blocks("").words, path: path)
        }
    }

    private func demandTexts(
        _ items: [HCLValue], path: String, _ shape: ConfigurationShape
    ) throws(AgentConfigurationError) {
        for item in items {
            guard case .text = item.content else { throw self.wrong(item, shape.words, path: path) }
        }
    }

    private func wrong(_ value: HCLValue, _ expected: String, path: String) -> AgentConfigurationError {
        .wrongKind(key: path, expected: expected, found: value.kind, place: self.source.place(value.position))
    }

    static func plain(_ value: HCLValue) -> ConfigurationValue {
        switch value.content {
        case .null: .null
        case .bool(let flag): .bool(flag)
        case .integer(let number): .integer(number)
        case .number(let number): .number(number)
        case .text(let text): .text(text)
        case .list(let items): .list(items.map(self.plain))
        case .object(let fields):
            .object(Dictionary(fields.map { ($0.name, self.plain($0.value)) }) { $1 })
        }
    }

    /// A block is off when its own `enabled` is false, whatever its other fields are.
    private static func isOff(_ value: HCLValue) -> Bool {
        switch value.content {
        case .null, .bool(false), .integer(0), .integer(-1), .text(""): true
        case .object(let fields): value["enabled"]?.content == .bool(false) || fields.allSatisfy { isOff($0.value) }
        case .list(let items): items.isEmpty
        case .bool, .integer, .number, .text: false
        }
    }
}
