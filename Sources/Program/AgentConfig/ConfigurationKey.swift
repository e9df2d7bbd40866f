import Units

/// The type of a key's value.
indirect enum ConfigurationShape: Sendable, Equatable {
    case flag
    case count
    /// A number that may have a fraction.
    case number
    case text
    /// Text such as `10s`.
    case duration
    /// A list of texts. A single text counts as a list with one item.
    case texts
    case textMap
    /// Lists of texts by name, for HTTP headers.
    case textsMap
    /// One object that uses the vocabulary with this name.
    case block(String)
    /// One such object or a list of them.
    case blocks(String)
    /// Objects that use the vocabulary with this name, by names that the user chooses.
    case map(String)
    /// Any value.
    case any

    /// The description for users, in error messages.
    var words: String {
        switch self {
        case .flag: "true or false"
        case .count: "a whole number"
        case .number: "a number"
        case .text: "text"
        case .duration: "a duration such as \"10s\" or \"150ms\""
        case .texts: "a list of texts"
        case .textMap: "an object whose values are texts"
        case .textsMap: "an object whose values are lists of texts"
        case .block: "one block"
        case .blocks: "a block or a list of objects"
        case .map: "an object whose values are objects"
        case .any: "any"
        }
    }
}

/// One key of configuration files. It is Consul's or one of our own.
struct ConfigurationKey: Sendable {
    enum Support: Sendable, Equatable {
        /// Takes effect at the next start.
        case used
        /// Takes effect at the next start and also after a reload.
        case live
        /// Consul has this key. It has no effect here, and ignoring it does no harm, so there is only a warning.
        case ignored
        /// Consul has this key and we don't support it. Ignoring it would remove a protection or lose something, so it
        /// is an error. Values that turn it off (`false`, `-1`, `""`, `0`, empty) are accepted.
        case refused
        /// The key has no row of its own; the row of its block describes it.
        case spokenFor
    }

    /// The full path, with dots between the names of blocks.
    var path: String
    var shape: ConfigurationShape
    var support: Support
    /// The key's effect, or the reason why it is ignored or refused.
    var about: String
    /// The names within a block that is ignored or refused as a whole.
    var names: [String] = []
    /// The value without the key, in words for the documentation; empty when there is none.
    var standard = ""
    /// Nil for a key that other code reads.
    var setting: ConfigurationSetting?
    /// The path of an older key for the same setting. It counts only without this key, and has a row of its own.
    var alias: String?
    /// The flags of `serai agent` that set the key: the help text by name.
    var flags: [String: String] = [:]

    var name: String { self.path.split(separator: ".").last.map(String.init) ?? self.path }

    static func used(
        _ path: String, _ setting: ConfigurationSetting, default standard: String = "", _ about: String,
        alias: String? = nil, flags: [String: String] = [:]
    ) -> Self {
        Self(
            path: path, shape: setting.shape, support: .used, about: about, standard: standard, setting: setting,
            alias: alias, flags: flags)
    }

    static func used(
        _ path: String, _ shape: ConfigurationShape, default standard: String = "", _ about: String,
        flags: [String: String] = [:]
    ) -> Self {
        Self(path: path, shape: shape, support: .used, about: about, standard: standard, flags: flags)
    }

    static func live(
        _ path: String, _ setting: ConfigurationSetting, default standard: String = "", _ about: String,
        alias: String? = nil, flags: [String: String] = [:]
    ) -> Self {
        Self(
            path: path, shape: setting.shape, support: .live, about: about, standard: standard, setting: setting,
            alias: alias, flags: flags)
    }

    static func live(
        _ path: String, _ shape: ConfigurationShape, default standard: String = "", _ about: String,
        flags: [String: String] = [:]
    ) -> Self {
        Self(path: path, shape: shape, support: .live, about: about, standard: standard, flags: flags)
    }

    static func ignored(_ path: String, _ why: String) -> Self {
        Self(path: path, shape: .any, support: .ignored, about: why)
    }

    static func refused(_ path: String, _ why: String) -> Self {
        Self(path: path, shape: .any, support: .refused, about: why)
    }

    /// A namespace or a partition. Only `default` exists.
    static func onlyDefault(_ path: String) -> Self {
        Self(path: path, shape: .any, support: .refused, about: ConfigurationKeys.enterprise, standard: "default")
    }

    /// A block that is ignored as a whole. Its names are known, so that misspelt ones are still reported.
    static func ignored(_ path: String, _ names: String, _ why: String) -> Self {
        var key = Self.ignored(path, why)
        key.names = names.split(separator: " ").map(String.init)
        return key
    }

    static func refused(_ path: String, _ names: String, _ why: String) -> Self {
        var key = Self.refused(path, why)
        key.names = names.split(separator: " ").map(String.init)
        return key
    }
}

/// The keys that one object may contain.
struct ConfigurationVocabulary: Sendable {
    private var keys: [String: ConfigurationKey] = [:]
    /// True when the keys may also have the API's spelling: `DeregisterCriticalServiceAfter`.
    let takesCamelCase: Bool

    init(_ keys: [ConfigurationKey] = [], takesCamelCase: Bool = false) {
        self.takesCamelCase = takesCamelCase
        for key in keys { self.add(key) }
    }

    mutating func add(_ key: ConfigurationKey) {
        // If a block has a row of its own, that row stays when rows for its keys are added.
        let folded = self.folded(key.name)
        if self.keys[folded] == nil || key.support != .spokenFor { self.keys[folded] = key }
    }

    /// Ignores the case, as Consul does.
    subscript(name: String) -> ConfigurationKey? { self.keys[self.folded(name)] }

    var names: [String] { self.keys.values.map(\.name) }

    private func folded(_ name: String) -> String {
        let lowered = name.lowercased()
        return self.takesCamelCase ? lowered.filter { $0 != "_" } : lowered
    }
}

extension ConfigurationKeys {
    /// All vocabularies by name. The top level has the name "", a block has its path, and definitions have names in
    /// angle brackets.
    static let vocabularies: [String: ConfigurationVocabulary] = {
        var found = definitions
        for key in all {
            var names = key.path.split(separator: ".").map(String.init)
            names.removeLast()
            var key = key
            if !key.names.isEmpty {
                found[key.path] = ConfigurationVocabulary(
                    key.names.map {
                        ConfigurationKey(path: "\(key.path).\($0)", shape: .any, support: .spokenFor, about: key.about)
                    })
                key.shape = .block(key.path)
            }
            found[names.joined(separator: "."), default: .init()].add(key)
            // Adds the enclosing blocks, if they have no row of their own.
            while let block = names.popLast() {
                let blockPath = (names + [block]).joined(separator: ".")
                let row = ConfigurationKey(path: blockPath, shape: .block(blockPath), support: .spokenFor, about: "")
                found[names.joined(separator: "."), default: .init()].add(row)
            }
        }
        return found
    }()

    /// Returns the known name with the smallest edit distance to `name`. Nil when none is similar.
    static func nearest(to name: String, among names: some Sequence<String>) -> String? {
        let allowed = max(1, name.utf8.count / 3)
        var best: (distance: Int, name: String)?
        for candidate in names {
            let distance = Spelling.distance(name, candidate)
            guard distance <= allowed else { continue }
            // If the distances are equal, the name that sorts first wins, because dictionaries have no order.
            if let found = best, (found.distance, found.name) < (distance, candidate) { continue }
            best = (distance, candidate)
        }
        return best?.name
    }
}

extension AgentConfiguration {
    /// Returns the keys whose values differ in `new` and that only take effect at the next start.
    public func keysThatNeedRestart(for new: AgentConfiguration) -> [String] {
        ConfigurationKeys.all.filter { key in
            key.support == .used && self.written.value(at: key.path) != new.written.value(at: key.path)
        }.map(\.path)
    }
}
