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

    /// Envoy's operators, by the names that Consul uses for them.
    private static let standard = [
        "start_time": "%START_TIME%", "method": "%REQ(:METHOD)%", "path": "%REQ(X-ENVOY-ORIGINAL-PATH?:PATH)%",
        "protocol": "%PROTOCOL%", "authority": "%REQ(:AUTHORITY)%", "user_agent": "%REQ(USER-AGENT)%",
        "request_id": "%REQ(X-REQUEST-ID)%", "x_forwarded_for": "%REQ(X-FORWARDED-FOR)%",
        "response_code": "%RESPONSE_CODE%", "response_code_details": "%RESPONSE_CODE_DETAILS%",
        "response_flags": "%RESPONSE_FLAGS%", "duration": "%DURATION%",
        "upstream_service_time": "%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%", "bytes_received": "%BYTES_RECEIVED%",
        "bytes_sent": "%BYTES_SENT%", "route_name": "%ROUTE_NAME%",
        "connection_termination_details": "%CONNECTION_TERMINATION_DETAILS%",
        "downstream_local_address": "%DOWNSTREAM_LOCAL_ADDRESS%",
        "downstream_remote_address": "%DOWNSTREAM_REMOTE_ADDRESS%", "requested_server_name": "%REQUESTED_SERVER_NAME%",
        "upstream_cluster": "%UPSTREAM_CLUSTER%", "upstream_host": "%UPSTREAM_HOST%",
        "upstream_local_address": "%UPSTREAM_LOCAL_ADDRESS%",
        "upstream_transport_failure_reason": "%UPSTREAM_TRANSPORT_FAILURE_REASON%",
    ]
}
