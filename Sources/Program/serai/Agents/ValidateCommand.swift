import AgentConfig
import ArgumentParser
import JSON
import Terminal

struct ValidateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "validate", abstract: "Checks configuration files without starting")

    @Flag(name: .customLong("quiet"), help: "Print nothing if the configuration is valid.") var quiet = false
    @Option(
        name: .customLong("config-format"),
        help: .init("hcl or json: the format of all files, whatever their names.", valueName: "format"))
    var fileFormat: String?
    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty
    @Argument(help: "Files and directories.") var paths: [String] = []

    func run() async throws {
        if self.paths.isEmpty { throw CommandFailure("Must specify at least one config file or directory") }
        let fileFormat = self.fileFormat.map(AgentConfiguration.Format.init(rawValue:))
        if case .some(nil) = fileFormat {
            throw CommandFailure("-config-format must be either \"hcl\" or \"json\"")
        }
        let found = AgentConfiguration.examine(paths: self.paths, format: fileFormat ?? nil)
        let errors = found.problems.map(\.description)
        if self.quiet, errors.isEmpty { return }
        if self.format == .json {
            let report: [String: JSONValue] = [
                "Valid": .bool(errors.isEmpty), "Errors": .array(errors.map(Self.finding)),
                "Warnings": .array(found.warnings.map(Self.finding)),
            ]
            Output.line(String(decoding: JSONValue(report).encoded(escaping: .minimal), as: UTF8.self))
        } else {
            for warning in found.warnings where !self.quiet { Output.error("Warning: \(warning)") }
            for error in errors { Output.error("Config validation failed: \(error)") }
            if errors.isEmpty { Output.line("Configuration is valid!") }
        }
        if !errors.isEmpty { throw CommandFailure("") }
    }

    /// Takes `FILE:LINE:COLUMN: MESSAGE` apart. A text without a position is only a message.
    private static func finding(_ text: String) -> JSONValue {
        let end = text.firstRange(of: ": ")
        let parts = text[..<(end?.lowerBound ?? text.startIndex)].split(separator: ":")
        guard let end, parts.count >= 3, let line = Int(parts[parts.count - 2]),
            let column = Int(parts[parts.count - 1])
        else { return JSONValue(["Message": .string(text)]) }
        return JSONValue([
            "File": .string(parts.dropLast(2).joined(separator: ":")), "Line": .number("\(line)"),
            "Column": .number("\(column)"), "Message": .string(String(text[end.upperBound...])),
        ])
    }
}
