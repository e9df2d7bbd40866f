import HCL
import TextFiles
import Units
import WebClient

/// An error in a configuration. `description` is the complete message for the user.
public enum AgentConfigurationError: Error, Sendable, Equatable, CustomStringConvertible {
    /// The key does not exist. `nearest` is the most similar existing key, if there is one. `place` is
    /// `file:line:column` or `flags`.
    case unknownKey(key: String, nearest: String?, place: String)
    /// Consul has this key and we don't, and ignoring it would be misleading.
    case lacking(key: String, why: String, place: String)
    case wrongKind(key: String, expected: String, found: String, place: String)
    /// `place` is nil when the error is not in a file.
    case invalid(key: String, why: String, place: String?)
    case unreadable(path: String, why: String)
    case malformed(HCLError)
    case unknownFlag(flag: String, nearest: String?)
    case badFlag(flag: String, why: String)

    public var description: String { PlainText.showingSpaces(in: Redaction.of(self.text)) }

    /// The text may repeat a value with a secret.
    private var text: String {
        switch self {
        case .unknownKey(let key, let nearest, let place):
            "\(place): invalid config key \(key)" + (nearest.map { " (did you mean \($0)?)" } ?? "")
        case .lacking(let key, let why, let place):
            "\(place): \(key) is Consul's, but not in Serai: \(why)"
        case .wrongKind(let key, let expected, let found, let place):
            "\(place): \(key) must be \(expected), not \(found)"
        case .invalid(let key, let why, let place):
            (place.map { "\($0): " } ?? "") + "\(key): \(why)"
        case .unreadable(let path, let why):
            "\(Secret.shown(path: path)): can't be read: \(why)"
        case .malformed(let error):
            "\(error)"
        case .unknownFlag(let flag, let nearest):
            "flag provided but not defined: -\(flag)" + (nearest.map { " (did you mean -\($0)?)" } ?? "")
        case .badFlag(let flag, let why):
            "-\(flag): \(why)"
        }
    }
}
