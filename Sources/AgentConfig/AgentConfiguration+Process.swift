import Units

extension AgentConfiguration {
    /// The PID file, the log file, and how long to look for servers at the start.
    mutating func takeProcess(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        self.pidFile = reader.text("pid_file")
        self.logFile.path = reader.text("log_file") ?? ""
        try reader.take("log_rotate_bytes", into: &self.logFile.rotateBytes)
        // Zero means the default, as in Consul.
        if let age = try reader.duration("log_rotate_duration"), age > .zero { self.logFile.rotateDuration = age }
        try reader.take("log_rotate_max_files", into: &self.logFile.maximumFiles)
        try reader.take("retry_max", into: &self.retryMax)
        try reader.take("retry_interval", into: &self.retryInterval)
        if self.retryInterval == .zero {
            throw .invalid(key: "retry_interval", why: "must be positive", place: nil)
        }
    }

    /// The limits on who may connect and write, and the headers of all responses.
    mutating func takeHTTPGuards(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        let headers = reader.textMap("http_config.response_headers")
        for (name, value) in headers.sorted(by: { $0.key < $1.key }) {
            if let why = Self.complaint(aboutHeader: name, value) {
                throw .invalid(key: "http_config.response_headers", why: why, place: nil)
            }
        }
        self.http.responseHeaders = headers
        self.http.allowWriteFrom = reader.texts("http_config.allow_write_http_from")
        for range in self.http.allowWriteFrom where AddressRange(range) == nil {
            throw .invalid(
                key: "http_config.allow_write_http_from", why: "must be ranges such as 10.0.0.0/8, not \(range)",
                place: nil)
        }
        let key = "limits.http_max_conns_per_client"
        try reader.take(key, into: &self.limits.httpMaxConnectionsPerClient)
        if self.limits.httpMaxConnectionsPerClient < 0 {
            throw .invalid(key: key, why: "must not be negative", place: nil)
        }
    }

    /// Checks a header's name and value (RFC 9110 §5.1). Users may not set the headers that determine where a response ends.
    private static func complaint(aboutHeader name: String, _ value: String) -> String? {
        let isName = name.utf8.allSatisfy { byte in
            (0x21...0x7E).contains(byte) && !"\"(),/:;<=>?@[\\]{}".utf8.contains(byte)
        }
        if name.isEmpty || !isName { return "\"\(name)\" is not a valid header name" }
        if value.utf8.contains(where: { ($0 < 0x20 && $0 != 0x09) || $0 == 0x7F }) {
            return "the value of \(name) has characters that can't be printed"
        }
        let own = ["connection", "content-length", "date", "transfer-encoding"]
        return own.contains(name.lowercased()) ? "\(name) is set by the agent itself" : nil
    }
}
