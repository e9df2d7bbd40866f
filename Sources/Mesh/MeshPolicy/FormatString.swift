/// Envoy's format strings (see its documentation on access logging): text with commands such as `%REQ(:PATH)%`. `%%`
/// means a percent sign.
///
/// If Envoy can't read one command, it rejects the whole listener or route and every later change to it, including
/// access rules. So only commands that every supported version of Envoy accepts are allowed.
enum FormatString {
    /// The first problem; nil when every Envoy accepts the text.
    static func problem(in text: String) -> String? {
        var rest = text[...]
        while let start = rest.firstIndex(of: "%") {
            rest = rest[rest.index(after: start)...]
            if rest.first == "%" {
                rest.removeFirst()
                continue
            }
            guard let command = Command(&rest) else {
                return "a '%' begins a command, such as %PROTOCOL%, and is written as '%%' where it stands for itself"
            }
            if let problem = command.problem { return problem }
        }
        return nil
    }

    /// `%NAME%` or `%NAME(argument)%`. For headers also `%NAME(argument):12%`, which means the first 12 bytes.
    private struct Command {
        var name: Substring
        var argument: Substring?
        var hasLength = false

        /// Removes the command from `text`, which begins after the first percent sign.
        init?(_ text: inout Substring) {
            self.name = text.prefix { $0.isASCII && ($0.isUppercase || $0.isNumber || $0 == "_") }
            text = text[self.name.endIndex...]
            if text.first == "(" {
                guard let end = text.firstIndex(of: ")") else { return nil }
                self.argument = text[text.index(after: text.startIndex)..<end]
                text = text[text.index(after: end)...]
            }
            if text.first == ":" {
                text.removeFirst()
                let length = text.prefix { $0.isASCII && $0.isNumber }
                if length.isEmpty || length.utf8.count > 6 { return nil }
                text = text[length.endIndex...]
                self.hasLength = true
            }
            guard !self.name.isEmpty, text.first == "%" else { return nil }
            text.removeFirst()
        }

        var problem: String? {
            let name = String(self.name)
            if FormatString.ofHeaders.contains(name) {
                let headers = (self.argument ?? "").split(separator: "?", omittingEmptySubsequences: false)
                return headers.count <= 2 && headers.allSatisfy(FormatString.isHeader)
                    ? nil : "%\(name)% needs the name of a header, or two, as in %\(name)(X-NAME?X-OTHER)%"
            }
            if self.hasLength { return "%\(name)% can't be cut to a length" }
            if name == "START_TIME" { return nil }
            guard FormatString.alone.contains(name) else { return "%\(name)% is no command that every Envoy knows" }
            return self.argument == nil ? nil : "%\(name)% has no argument"
        }
    }

    /// A header name, or an HTTP/2 pseudo-header such as `:PATH`.
    private static func isHeader(_ name: Substring) -> Bool {
        isHeaderName(name.first == ":" ? name.dropFirst() : name)
    }

    private static let ofHeaders: Set<String> = ["REQ", "RESP", "TRAILER"]

    private static let alone: Set<String> = [
        "BYTES_RECEIVED", "BYTES_SENT", "CONNECTION_ID", "CONNECTION_TERMINATION_DETAILS",
        "DOWNSTREAM_DIRECT_REMOTE_ADDRESS",
        "DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT", "DOWNSTREAM_LOCAL_ADDRESS",
        "DOWNSTREAM_LOCAL_ADDRESS_WITHOUT_PORT",
        "DOWNSTREAM_LOCAL_PORT", "DOWNSTREAM_LOCAL_URI_SAN", "DOWNSTREAM_PEER_FINGERPRINT_256",
        "DOWNSTREAM_PEER_ISSUER",
        "DOWNSTREAM_PEER_SERIAL", "DOWNSTREAM_PEER_SUBJECT", "DOWNSTREAM_PEER_URI_SAN", "DOWNSTREAM_REMOTE_ADDRESS",
        "DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT", "DOWNSTREAM_REMOTE_PORT", "DOWNSTREAM_TLS_CIPHER",
        "DOWNSTREAM_TLS_SESSION_ID",
        "DOWNSTREAM_TLS_VERSION", "DOWNSTREAM_TRANSPORT_FAILURE_REASON", "DOWNSTREAM_WIRE_BYTES_RECEIVED",
        "DOWNSTREAM_WIRE_BYTES_SENT", "DURATION", "HOSTNAME", "PROTOCOL", "REQUESTED_SERVER_NAME", "REQUEST_DURATION",
        "REQUEST_TX_DURATION", "RESPONSE_CODE", "RESPONSE_CODE_DETAILS", "RESPONSE_DURATION", "RESPONSE_FLAGS",
        "RESPONSE_FLAGS_LONG", "RESPONSE_TX_DURATION", "ROUTE_NAME", "STREAM_ID", "UPSTREAM_CLUSTER", "UPSTREAM_HOST",
        "UPSTREAM_LOCAL_ADDRESS", "UPSTREAM_LOCAL_PORT", "UPSTREAM_PEER_SUBJECT", "UPSTREAM_PEER_URI_SAN",
        "UPSTREAM_PROTOCOL",
        "UPSTREAM_REMOTE_ADDRESS", "UPSTREAM_REMOTE_PORT", "UPSTREAM_REQUEST_ATTEMPT_COUNT", "UPSTREAM_TLS_CIPHER",
        "UPSTREAM_TLS_VERSION", "UPSTREAM_TRANSPORT_FAILURE_REASON", "UPSTREAM_WIRE_BYTES_RECEIVED",
        "UPSTREAM_WIRE_BYTES_SENT",
        "VIRTUAL_CLUSTER_NAME",
    ]
}
