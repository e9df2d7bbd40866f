import Glibc
import JSON
import MeshPolicy

// The `AccessLogs` of `proxy-defaults` also apply to Envoy's admin interface, which only the bootstrap can configure.

extension AccessLogs {
    /// Nil unless they are enabled.
    init?(enabledIn block: [String: JSONValue]) {
        guard block["Enabled"] == JSONValue.bool(true) else { return nil }
        self.init()
        self.isEnabled = true
        if block["Type"]?.text == "stderr" { self.sink = .standardError }
        if block["Type"]?.text == "file" { self.sink = .file(block["Path"]?.text ?? "") }
        self.jsonFormat = block["JSONFormat"]?.text ?? ""
        self.textFormat = block["TextFormat"]?.text ?? ""
    }

    /// Envoy does not start if it can't open the file.
    /// - Parameter runsHere: false if Envoy may run as another user, or in a container.
    func canOpen(runsHere: Bool) -> Bool {
        guard case .file(let path) = self.sink else { return true }
        guard runsHere else { return false }
        let file: Int32 = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_CLOEXEC, 0o644)
        return file >= 0 && Glibc.close(file) == 0
    }
}

extension EnvoyJSON {
    static func accessLog(_ logs: AccessLogs) -> Fields {
        var format: Fields = ["json_format": AccessLogs.standard]
        if !logs.textFormat.isEmpty {
            let line: String = logs.textFormat.hasSuffix("\n") ? logs.textFormat : logs.textFormat + "\n"
            format = ["text_format_source": ["inline_string": line]]
        } else if let written = try? JSONValue.parse(Array(logs.jsonFormat.utf8)), case .object = written {
            format = ["json_format": written]
        }
        var settings: Fields = ["log_format": format]
        if case .file(let path) = logs.sink { settings["path"] = path }
        let sink: (name: String, type: String) =
            switch logs.sink {
            case .standardOutput: ("stdout", "stream.v3.StdoutAccessLog")
            case .standardError: ("stderr", "stream.v3.StderrAccessLog")
            case .file: ("file", "file.v3.FileAccessLog")
            }
        return [
            "name": "envoy.access_loggers.\(sink.name)",
            "typed_config": self.typed("envoy.extensions.access_loggers.\(sink.type)", settings),
        ]
    }
}
