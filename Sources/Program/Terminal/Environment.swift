import FoundationEssentials
import Glibc

/// The environment variables that replace flags: Consul's `CONSUL_…`, and `SERAI_…` with the same suffix, which takes
/// precedence.
public struct CommandEnvironment: Sendable {
    private let variables: [String: String]

    public init(_ variables: [String: String]) { self.variables = variables }

    public static var process: CommandEnvironment { CommandEnvironment(ProcessInfo.processInfo.environment) }

    /// The value of `SERAI_name`, or else of `CONSUL_name`. Nil when neither is set. An empty value counts as not set.
    public subscript(name: String) -> String? {
        for prefix in ["SERAI_", "CONSUL_"] {
            if let value = self.variables[prefix + name], !value.isEmpty { return value }
        }
        return nil
    }

    /// A flag takes precedence over its variable, unless the flag is empty.
    public func value(_ given: String?, or name: String) -> String? {
        if let given, !given.isEmpty { return given }
        return self[name]
    }

    /// Parses the boolean values that Go accepts (`strconv.ParseBool`). Nil when the variable is not set.
    public func truth(_ name: String) throws -> Bool? {
        guard let text = self[name] else { return nil }
        if let value = Arguments.truth(text) { return value }
        throw CommandFailure("Error connecting to agent: \(name) must be true or false, not \(text)")
    }
}
