import JSON
import LocalAgent
import Logging
import Synchronization

/// Allows each warning once, because programs repeat their registrations.
final class FieldWarnings: Sendable {
    private static let countMax: Int = 256
    private let logged: Mutex<Set<String>> = Mutex([])

    func isNew(_ text: String) -> Bool {
        self.logged.withLock { $0.count < Self.countMax && $0.insert(text).inserted }
    }
}

extension HTTPAPI {
    /// The part of a registration that can be used. The log names the `IgnoredFields`.
    public func usable(ofRegistration json: JSONValue) -> JSONValue {
        let ignored = IgnoredFields(in: json)
        for text in ignored.warnings where self.fieldWarnings.isNew(text) {
            self.logger.warning("a field of a registration is ignored", metadata: ["reason": "\(text)"])
        }
        return ignored.remainder
    }
}
