import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf

extension ProxySnapshot {
    /// Writes a log line for each request or connection, as configured in `proxy-defaults`.
    var accessLog: [EnvoyAccessLog] {
        get throws { self.settings.accessLogs.isEnabled ? [try self.settings.accessLogs.message] : [] }
    }
}

extension AccessLogs {
    /// False if the default format replaces the one that was written.
    var hasReadableFormat: Bool { self.jsonFormat.isEmpty || self.jsonFields != nil }

    private var jsonFields: Google_Protobuf_Struct? { try? Google_Protobuf_Struct(jsonString: self.jsonFormat) }

    fileprivate var message: EnvoyAccessLog {
        get throws {
            var log = EnvoyAccessLog()
            switch self.sink {
            case .standardOutput:
                var sink = EnvoyStdoutAccessLog()
                sink.logFormat = self.format
                log.name = "envoy.access_loggers.stdout"
                log.typedConfig = try Google_Protobuf_Any(encoding: sink)
            case .standardError:
                var sink = EnvoyStderrAccessLog()
                sink.logFormat = self.format
                log.name = "envoy.access_loggers.stderr"
                log.typedConfig = try Google_Protobuf_Any(encoding: sink)
            case .file(let path):
                var sink = EnvoyFileAccessLog()
                sink.path = path
                sink.logFormat = self.format
                log.name = "envoy.access_loggers.file"
                log.typedConfig = try Google_Protobuf_Any(encoding: sink)
            }
            return log
        }
    }

    private var format: EnvoySubstitutionFormatString {
        var format = EnvoySubstitutionFormatString()
        if !self.textFormat.isEmpty {
            format.textFormatSource.inlineString =
                self.textFormat.hasSuffix("\n") ? self.textFormat : self.textFormat + "\n"
        } else if !self.jsonFormat.isEmpty, let fields = self.jsonFields {
            format.jsonFormat = fields
        } else {
            format.jsonFormat.fields = Self.standard.mapValues { Google_Protobuf_Value(stringValue: $0) }
        }
        return format
    }
}
