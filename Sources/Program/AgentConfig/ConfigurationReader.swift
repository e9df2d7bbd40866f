import Files
import Glibc
import HCL
import TextFiles
import Units

/// Merges configuration layers after checking each of them, and reads values from the result.
struct ConfigurationReader {
    /// All layers merged, without the definitions of services, checks and watches.
    private(set) var tree: ConfigurationValue = .object([:])
    private(set) var warnings: [String] = []
    /// What is wrong with the layers. The rest of them is merged all the same, so that later checks can find more.
    private(set) var problems: [AgentConfigurationError] = []
    /// The paths of keys and blocks that were left out because of a problem; "" for a whole file.
    private var lost: Set<String> = []
    /// The position where each key was last set, `file:line:column` by path. Flags are not recorded.
    private(set) var origins: [String: String] = [:]
    private(set) var ignored: Set<String> = []
    /// The definitions in the order read.
    private(set) var services: [Definition] = []
    private(set) var checks: [Definition] = []
    private(set) var watches: [Definition] = []

    struct Definition: Sendable {
        var value: ConfigurationValue
        var place: String
        /// False if a field was left out because of a problem.
        var isWhole = true
    }

    /// The source of a layer.
    enum Source {
        case file(String)
        case flags

        func place(_ position: HCLPosition) -> String {
            switch self {
            case .file(let name): "\(name):\(position)"
            case .flags: "flags"
            }
        }
    }

    // MARK: files

    /// Reads one source. An error of the step becomes one of `problems`.
    mutating func attempt(_ step: (inout ConfigurationReader) throws -> Void) {
        do {
            try step(&self)
        } catch {
            self.problems.append(error as? AgentConfigurationError ?? .invalid(key: "", why: "\(error)", place: nil))
            self.lost.insert("")
        }
    }

    /// - Parameter format: nil to determine the format by the file's extension. Files with other extensions are skipped
    ///   with a warning.
    mutating func read(file path: String, format: HCLDocument.Syntax?) throws(AgentConfigurationError) {
        guard let syntax = format ?? Self.syntax(of: path) else {
            self.warnings.append(
                "\(path): is ignored: the name must end in .hcl or .json, or -config-format must be given")
            return
        }
        let bytes: [UInt8]
        // The parser takes 4 MiB, and says so itself.
        do { bytes = try OpenFile(reading: path).readToEnd(atMost: 16 << 20) } catch { throw Self.failure(error) }
        try self.read(bytes, syntax: syntax, name: path)
    }

    /// Reads all files of the folder in lexical order of their names. Subfolders are skipped.
    mutating func read(directory path: String, format: HCLDocument.Syntax?) throws(AgentConfigurationError) {
        let files: [String]
        do { files = try Folder.files(in: path) } catch { throw Self.failure(error) }
        for file in files { self.attempt { try $0.read(file: file, format: format) } }
    }

    /// Reads a file or a folder.
    mutating func read(path: String, format: HCLDocument.Syntax?) throws(AgentConfigurationError) {
        if Folder.exists(path) { return try self.read(directory: path, format: format) }
        // A missing file with an unknown extension would only be skipped.
        if access(path, F_OK) != 0 { throw Self.failure(FileFailure("access", path)) }
        try self.read(file: path, format: format)
    }

    mutating func read(_ bytes: [UInt8], syntax: HCLDocument.Syntax, name: String) throws(AgentConfigurationError) {
        let text: [UInt8]
        do throws(PlainTextError) {
            text = try PlainText.bytes(bytes)
        } catch {
            throw .malformed(HCLError(file: name, position: .start, problem: error.problem, expected: error.expected))
        }
        let value: HCLValue
        do throws(HCLError) {
            if syntax == .json, HCLDocument.isNothing(text) { return }
            value = try HCLDocument.parse(text, syntax: syntax, file: name)
        } catch {
            throw .malformed(error.hidingJoinItem(in: text))
        }
        if let warning = HCLDocument.warningOfRepeat(in: text, syntax: syntax, file: name) {
            self.warnings.append(warning)
        }
        self.lay(value, .file(name))
    }

    static func syntax(of path: String) -> HCLDocument.Syntax? {
        path.hasSuffix(".hcl") ? .hcl : path.hasSuffix(".json") ? .json : nil
    }

    private static func failure(_ error: FileFailure) -> AgentConfigurationError {
        .unreadable(path: error.path, why: error.isMissing ? "no such file or directory" : error.reason.lowercased())
    }

    // MARK: layers

    /// Checks a layer, normalises it (a single text becomes a list where a list is expected) and merges it into the
    /// tree: objects are merged, lists are appended, and all other values are replaced.
    mutating func lay(_ layer: HCLValue, _ source: Source) {
        var cleaner = ConfigurationCleaner(source: source)
        let clean = cleaner.clean(layer)
        self.tree = self.tree.merged(with: clean)
        self.warnings += cleaner.warnings
        self.problems += cleaner.problems
        self.lost.formUnion(cleaner.lost)
        self.ignored.formUnion(cleaner.ignored)
        self.origins.merge(cleaner.origins) { $1 }
        self.services += cleaner.services
        self.checks += cleaner.checks
        self.watches += cleaner.watches
    }

    /// Removes keys of the top level.
    mutating func forget(_ keys: [String]) {
        guard case .object(let fields) = self.tree else { return }
        self.tree = .object(fields.filter { !keys.contains($0.key) })
    }

    /// Merges a layer that needs no check.
    mutating func lay(_ layer: ConfigurationValue) { self.tree = self.tree.merged(with: layer) }

    // MARK: reading what was checked

    /// True if the key has no value, and one of `problems` may be the reason.
    func mayHaveLost(_ key: String) -> Bool {
        self.tree.value(at: key) == nil && self.lost.contains { $0.isEmpty || $0 == key || key.hasPrefix($0 + ".") }
    }

    func flag(_ key: String) -> Bool? {
        guard case .bool(let value) = self.tree.value(at: key) else { return nil }
        return value
    }

    /// Nil for a missing key and for empty text, which Consul also treats as missing.
    func text(_ key: String) -> String? {
        guard case .text(let value) = self.tree.value(at: key), !value.isEmpty else { return nil }
        return value
    }

    func texts(_ key: String) -> [String] {
        guard case .list(let items) = self.tree.value(at: key) else { return [] }
        return items.compactMap { if case .text(let text) = $0 { text } else { nil } }
    }

    /// The texts of one object or of a list of them, with names in lower case.
    func objects(_ key: String) -> [[String: String]] {
        let items: [ConfigurationValue] =
            switch self.tree.value(at: key) {
            case .list(let items): items
            case .object(let fields): [.object(fields)]
            default: []
            }
        return items.compactMap { item in
            guard case .object(let fields) = item else { return nil }
            let texts = fields.compactMap { name, value -> (String, String)? in
                if case .text(let text) = value { (name.lowercased(), text) } else { nil }
            }
            return Dictionary(texts) { first, _ in first }
        }
    }

    func textMap(_ key: String) -> [String: String] {
        guard case .object(let fields) = self.tree.value(at: key) else { return [:] }
        return fields.compactMapValues { if case .text(let text) = $0 { text } else { nil } }
    }

    func count(_ key: String) throws(AgentConfigurationError) -> Int? {
        guard case .integer(let value) = self.tree.value(at: key) else { return nil }
        guard value.magnitude < 1 << 40 else { throw .invalid(key: key, why: "\(value) is out of range", place: nil) }
        return Int(value)
    }

    func number(_ key: String) -> Double? {
        switch self.tree.value(at: key) {
        case .integer(let value): Double(value)
        case .number(let value): value
        default: nil
        }
    }

    func duration(_ key: String) throws(AgentConfigurationError) -> Nanoseconds? {
        guard let text = self.text(key) else { return nil }
        guard let value = GoDuration.parse(text) else {
            throw .invalid(key: key, why: GoDuration.complaint(text), place: nil)
        }
        return value
    }
}

extension GoDuration {
    static func complaint(_ text: String) -> String {
        "\"\(text)\" is not a duration; write a number with a unit, such as 10s, 150ms or 1h30m"
    }
}

/// Parses `host`, `host:port`, `[v6]:port`, or an IPv6 address without brackets.
enum HostAndPort {
    static func parse(_ text: String, defaultPort: Int) -> (host: String, port: Int)? {
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else { return nil }
            let host = String(text[text.index(after: text.startIndex)..<end])
            let rest = text[text.index(after: end)...]
            guard Self.isSix(host) else { return nil }
            if rest.isEmpty { return (host, defaultPort) }
            guard rest.hasPrefix(":"), let port = Self.port(rest.dropFirst()) else { return nil }
            return (host, port)
        }
        let colons = text.count { $0 == ":" }
        if colons == 0 { return text.isEmpty ? nil : (text, defaultPort) }
        if colons > 1 { return Self.isSix(text) ? (text, defaultPort) : nil }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard let port = Self.port(parts[1]), !parts[0].isEmpty else { return nil }
        return (String(parts[0]), port)
    }

    /// True for an IPv6 address, with or without a zone.
    private static func isSix(_ text: String) -> Bool {
        text.contains(":") && AgentConfiguration.isAddress(String(text.prefix { $0 != "%" }))
    }

    private static func port(_ text: some StringProtocol) -> Int? {
        guard let port = Int(text), (1...65_535).contains(port) else { return nil }
        return port
    }
}
