import Files
import FoundationEssentials
import Glibc
import JSON
import Terminal
import Units

/// The CNI plugin `consul-cni`. Nomad runs it for each allocation with a transparent proxy, after the plugins that make
/// the network. It sets the rules of `connect redirect-traffic` in the allocation's network namespace. It asks no agent.
///
/// The protocol is the Container Network Interface Specification 1.1.0: parameters are environment variables, the
/// configuration comes on standard input, and the result or the error goes to standard output.
public enum NetworkPlugin {
    public static let name = "consul-cni"
    /// Nomad takes the first word that looks like a version, and demands 1.4.2 or more. So Serai's own comes second.
    private static let version = "1.4.2"
    private static let versions = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"]

    public struct Failure: Error, Equatable {
        /// The codes of the specification. Those from 100 on are the plugin's own.
        public enum Code: Int, Sendable {
            case unknownVersion = 1
            case badVariable = 4
            case notJSON = 6
            case badConfiguration = 7
            case rulesNotSet = 100
        }

        public var code: Code
        public var text: String

        init(_ code: Code, _ text: String) {
            self.code = code
            self.text = text
        }
    }

    /// Returns the exit code.
    public static func run(seraiVersion: String) async -> Int32 {
        let variables = ProcessInfo.processInfo.environment
        guard let command = variables["CNI_COMMAND"], !command.isEmpty else {
            Output.line("\(self.name) \(self.version) (Serai v\(seraiVersion))")
            return 0
        }
        var version = "0.4.0"
        do throws(Failure) {
            let input = (try? UserFiles.standardInput()) ?? []
            // Runtimes older than 0.4.0 ask for the version without input.
            let configuration = command == "VERSION" && input.isEmpty ? [:] : try self.object(input, "standard input")
            version = configuration["cniVersion"]?.text ?? version
            if let result = try await self.perform(command, version, configuration, variables) {
                return self.print(result) ? 0 : 1
            }
            return 0
        } catch {
            let code = JSONValue.number("\(error.code.rawValue)")
            _ = self.print(JSONValue(["cniVersion": .string(version), "code": code, "msg": .string(error.text)]))
            return 1
        }
    }

    private static func perform(
        _ command: String, _ version: String, _ configuration: [String: JSONValue], _ variables: [String: String]
    ) async throws(Failure) -> JSONValue? {
        if command == "VERSION" {
            return JSONValue([
                "cniVersion": .string(version), "supportedVersions": .array(self.versions.map { .string($0) }),
            ])
        }
        // CHECK came with version 0.4.0.
        let versions: [String] = self.versions.filter { command != "CHECK" || $0 >= "0.4.0" }
        guard versions.contains(version) else {
            let known: String = versions.joined(separator: ", ")
            throw Failure(
                .unknownVersion, "cniVersion \"\(version)\" is not supported for \(command); use one of \(known)")
        }
        switch command {
        case "ADD":
            return try await self.withRules(configuration, variables) { try await Redirection.apply($0.text, in: $1) }
        case "CHECK":
            _ = try await self.withRules(configuration, variables, Redirection.check)
            return nil
        // The rules end with their namespace, and the plugin keeps nothing else.
        case "DEL", "GC", "STATUS": return nil
        default:
            throw Failure(
                .badVariable, "CNI_COMMAND must be ADD, DEL, CHECK, GC, STATUS or VERSION, not \"\(command)\"")
        }
    }

    /// - Returns: the result of the plugins before this one.
    private static func withRules(
        _ configuration: [String: JSONValue], _ variables: [String: String],
        _ body: (RedirectionRules, _ namespace: String) async throws -> Void
    ) async throws(Failure) -> JSONValue {
        guard let result = configuration["prevResult"], case .object = result else {
            throw Failure(
                .badConfiguration, "prevResult is missing: list \(self.name) after the plugin that makes the network")
        }
        guard let namespace = variables["CNI_NETNS"], !namespace.isEmpty else {
            throw Failure(.badVariable, "CNI_NETNS must name the file of the allocation's network namespace")
        }
        let rules = try self.rules(arguments: variables["CNI_ARGS"] ?? "")
        do {
            try await body(rules, namespace)
        } catch {
            throw Failure(.rulesNotSet, (error as? RedirectionFailure)?.text ?? "\(error)")
        }
        return result
    }

    static func object(_ bytes: [UInt8], _ name: String) throws(Failure) -> [String: JSONValue] {
        let value: JSONValue
        do {
            value = try JSONValue.parseWhole(bytes)
        } catch {
            throw Failure(.notJSON, "\(name) is not JSON: \(error.text)")
        }
        guard case .object = value else { throw Failure(.notJSON, "\(name) must be a JSON object") }
        return value.fields
    }

    /// False if the value can't be written as JSON.
    private static func print(_ value: JSONValue) -> Bool {
        do {
            Output.line(try JSONText.line(value))
            return true
        } catch {
            Output.error("\(self.name): the result can't be written as JSON: \(error)")
            return false
        }
    }
}
