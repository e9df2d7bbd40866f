import JSON

/// The service names that the operator allows each namespace. The catalog has no namespaces, so a name is one identity
/// in all of them, and on all machines.
public struct NameGrants: Sendable, Equatable {
    public struct Invalid: Error, Equatable, CustomStringConvertible {
        public let description: String
    }

    /// By namespace. A pattern is a name, or the beginning of one with `*` after it.
    public let patterns: [String: [String]]

    public init(_ patterns: [String: [String]] = [:]) { self.patterns = patterns }

    /// Reads `{"shop": ["web", "team-*"]}`. Names have only small letters, digits and dashes, so they are safe in a selector.
    public init(json text: String) throws(Invalid) {
        guard let json = try? JSONValue.parseWhole(Array(text.utf8)), case .object(let fields) = json else {
            throw Invalid(description: #"names must be JSON such as {"shop": ["web", "team-*"]}"#)
        }
        var patterns: [String: [String]] = [:]
        for field in fields {
            guard !field.name.isEmpty, Self.isPlain(field.name[...]), case .array(let items) = field.value else {
                throw Invalid(description: "names: \(field.name.debugDescription) must be a namespace with a list")
            }
            for item in items {
                guard let name = item.text, !name.isEmpty, Self.isPlain(name.dropLast(name.last == "*" ? 1 : 0)) else {
                    throw Invalid(
                        description: "names.\(field.name): use small letters, digits, dashes, and * only at the end")
                }
                patterns[field.name, default: []].append(name)
            }
        }
        self.patterns = patterns
    }

    public var namespaces: [String] { self.patterns.keys.sorted() }

    /// The servers' name and those of sidecars are never allowed.
    public func allows(_ name: String, in namespace: String) -> Bool {
        !Self.isReserved(name) && self.patterns[namespace, default: []].contains { Self.matches($0, name) }
    }

    /// True if another namespace has a grant for the name that is narrower than `*`.
    public func isPromised(_ name: String, outside namespace: String) -> Bool {
        self.patterns.contains { $0.key != namespace && $0.value.contains { $0 != "*" && Self.matches($0, name) } }
    }

    public static func isReserved(_ name: String) -> Bool {
        name.lowercased() == "consul" || name.lowercased().hasSuffix("-sidecar-proxy")
    }

    private static func matches(_ pattern: String, _ name: String) -> Bool {
        pattern.last == "*" ? name.lowercased().hasPrefix(pattern.dropLast()) : name.lowercased() == pattern
    }

    private static func isPlain(_ text: Substring) -> Bool {
        text.count <= 63 && text.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "-") }
    }
}
