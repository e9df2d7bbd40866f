/// The syntax of one command in Envoy's format strings. `test_mesh_log_commands.py` compares it with each supported Envoy.
struct FormatCommand: Sendable {
    /// True if the argument may be left out.
    var standsAlone: Bool = false
    var takesLength: Bool = false
    /// An error puts these words after the command's name.
    let demand: String
    let accepts: @Sendable (_ argument: Substring) -> Bool

    /// `CEL` is missing, because only Envoy can check its expressions.
    static let all: [String: FormatCommand] = {
        var all: [String: FormatCommand] = [:]
        func add(_ names: String, _ command: FormatCommand) {
            for name in names.split(whereSeparator: \.isWhitespace) { all[String(name)] = command }
        }
        add(Self.plainNames, FormatCommand(standsAlone: true, demand: "has no argument") { _ in false })
        add(
            Self.timeNames,
            FormatCommand(
                standsAlone: true, demand: "can't have %n, which is a line break", accepts: { Self.isOneLineTime($0) }))
        add(
            "REQ RESP TRAILER",
            FormatCommand(
                takesLength: true, demand: "needs the name of a header, or two, as in (X-NAME?X-OTHER)",
                accepts: { Self.namesHeaders($0) }))
        add("ENVIRONMENT QUERY_PARAM", FormatCommand(takesLength: true, demand: "needs a name") { !$0.isEmpty })
        add(
            "DYNAMIC_METADATA CLUSTER_METADATA UPSTREAM_METADATA",
            FormatCommand(demand: "needs a namespace and keys, as in (consul:service)") { !$0.isEmpty })
        let owners: String = "DYNAMIC|CLUSTER|ROUTE|UPSTREAM_HOST|LISTENER|VIRTUAL_HOST"
        add("METADATA", .forms((1...4).map { owners + String(repeating: ":*", count: $0) }, takesLength: true))
        add("FILTER_STATE UPSTREAM_FILTER_STATE", .forms(["*", "*:PLAIN|TYPED", "*:FIELD:*"], takesLength: true))
        add("COMMON_DURATION", .forms(["*:*", "*:*:ms|us|ns"]))
        add("GRPC_STATUS", .forms(["CAMEL_STRING|SNAKE_STRING|NUMBER"], standsAlone: true))
        add("RESPONSE_CODE_DETAILS", .forms(["ALLOW_WHITESPACES"], standsAlone: true))
        add("PATH", .forms(["WQ|NQ", "WQ|NQ:ORIG|PATH|ORIG_OR_PATH"], standsAlone: true, takesLength: true))
        return all
    }()

    /// - Parameter forms: colons separate the parts of an argument, and bars the choices for one part. `*` is any name.
    private static func forms(_ forms: [String], standsAlone: Bool = false, takesLength: Bool = false) -> FormatCommand
    {
        let demand: String = "takes " + forms.map { "(\($0))" }.joined(separator: " or ")
        return FormatCommand(standsAlone: standsAlone, takesLength: takesLength, demand: demand) {
            (argument: Substring) -> Bool in
            let parts: [Substring] = argument.split(separator: ":", omittingEmptySubsequences: false)
            return forms.contains { (form: String) -> Bool in
                let wanted: [Substring] = form.split(separator: ":")
                return wanted.elementsEqual(parts) { (choices: Substring, part: Substring) -> Bool in
                    choices == "*" ? !part.isEmpty : choices.split(separator: "|").contains(part)
                }
            }
        }
    }

    /// An HTTP/2 pseudo-header, such as `:PATH`, counts too.
    private static func namesHeaders(_ argument: Substring) -> Bool {
        let names: [Substring] = argument.split(separator: "?", omittingEmptySubsequences: false)
        return names.count <= 2 && names.allSatisfy { isHeaderName($0.first == ":" ? $0.dropFirst() : $0) }
    }

    /// Flags and a width may stand between `%` and `n`.
    private static func isOneLineTime(_ format: Substring) -> Bool {
        let fields: [Substring] = format.split(separator: "%", omittingEmptySubsequences: false)
        return fields.dropFirst().allSatisfy { (field: Substring) -> Bool in
            field.utf8.first(where: { !"-_^#0123456789EO".utf8.contains($0) }) != UInt8(ascii: "n")
        }
    }

    private static let timeNames: String = """
        START_TIME START_TIME_LOCAL EMIT_TIME EMIT_TIME_LOCAL DOWNSTREAM_PEER_CERT_V_START DOWNSTREAM_PEER_CERT_V_END
        UPSTREAM_PEER_CERT_V_START UPSTREAM_PEER_CERT_V_END
        """

    private static let plainNames: String = """
        ACCESS_LOG_TYPE BYTES_RECEIVED BYTES_RETRANSMITTED BYTES_SENT CONNECTION_ID CONNECTION_TERMINATION_DETAILS
        CUSTOM_FLAGS DOWNSTREAM_DECOMPRESSED_HEADER_BYTES_RECEIVED DOWNSTREAM_DECOMPRESSED_HEADER_BYTES_SENT
        DOWNSTREAM_DIRECT_LOCAL_ADDRESS DOWNSTREAM_DIRECT_LOCAL_ADDRESS_WITHOUT_PORT DOWNSTREAM_DIRECT_LOCAL_PORT
        DOWNSTREAM_DIRECT_REMOTE_ADDRESS DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT DOWNSTREAM_DIRECT_REMOTE_PORT
        DOWNSTREAM_HANDSHAKE_DURATION DOWNSTREAM_HEADER_BYTES_RECEIVED DOWNSTREAM_HEADER_BYTES_SENT
        DOWNSTREAM_LOCAL_ADDRESS DOWNSTREAM_LOCAL_ADDRESS_WITHOUT_PORT DOWNSTREAM_LOCAL_DNS_SAN
        DOWNSTREAM_LOCAL_EMAIL_SAN DOWNSTREAM_LOCAL_IP_SAN DOWNSTREAM_LOCAL_OTHERNAME_SAN DOWNSTREAM_LOCAL_PORT
        DOWNSTREAM_LOCAL_SUBJECT DOWNSTREAM_LOCAL_URI_SAN DOWNSTREAM_PEER_CERT DOWNSTREAM_PEER_CHAIN_FINGERPRINTS_1
        DOWNSTREAM_PEER_CHAIN_FINGERPRINTS_256 DOWNSTREAM_PEER_CHAIN_SERIALS DOWNSTREAM_PEER_DNS_SAN
        DOWNSTREAM_PEER_EMAIL_SAN DOWNSTREAM_PEER_FINGERPRINT_1 DOWNSTREAM_PEER_FINGERPRINT_256 DOWNSTREAM_PEER_IP_SAN
        DOWNSTREAM_PEER_ISSUER DOWNSTREAM_PEER_OTHERNAME_SAN DOWNSTREAM_PEER_SERIAL DOWNSTREAM_PEER_SUBJECT
        DOWNSTREAM_PEER_URI_SAN DOWNSTREAM_REMOTE_ADDRESS DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT DOWNSTREAM_REMOTE_PORT
        DOWNSTREAM_TLS_CIPHER DOWNSTREAM_TLS_SESSION_ID DOWNSTREAM_TLS_VERSION DOWNSTREAM_TRANSPORT_FAILURE_REASON
        DOWNSTREAM_WIRE_BYTES_RECEIVED DOWNSTREAM_WIRE_BYTES_SENT DURATION FILTER_CHAIN_NAME GRPC_STATUS_NUMBER HOSTNAME
        LOCAL_REPLY_BODY PACKETS_RETRANSMITTED PROTOCOL REQUESTED_SERVER_NAME REQUEST_DURATION REQUEST_HEADERS_BYTES
        REQUEST_TX_DURATION RESPONSE_CODE RESPONSE_DURATION RESPONSE_FLAGS RESPONSE_FLAGS_LONG RESPONSE_HEADERS_BYTES
        RESPONSE_TRAILERS_BYTES RESPONSE_TX_DURATION ROUNDTRIP_DURATION ROUTE_NAME STREAM_ID TLS_JA3_FINGERPRINT
        TLS_JA4_FINGERPRINT TRACE_ID UNIQUE_ID UPSTREAM_CLUSTER UPSTREAM_CLUSTER_RAW UPSTREAM_CONNECTION_ID
        UPSTREAM_CONNECTION_POOL_READY_DURATION UPSTREAM_DECOMPRESSED_HEADER_BYTES_RECEIVED
        UPSTREAM_DECOMPRESSED_HEADER_BYTES_SENT UPSTREAM_HEADER_BYTES_RECEIVED UPSTREAM_HEADER_BYTES_SENT UPSTREAM_HOST
        UPSTREAM_HOST_NAME UPSTREAM_HOST_NAME_WITHOUT_PORT UPSTREAM_LOCAL_ADDRESS UPSTREAM_LOCAL_ADDRESS_WITHOUT_PORT
        UPSTREAM_LOCAL_DNS_SAN UPSTREAM_LOCAL_IP_SAN UPSTREAM_LOCAL_PORT UPSTREAM_LOCAL_URI_SAN UPSTREAM_PEER_CERT
        UPSTREAM_PEER_DNS_SAN UPSTREAM_PEER_IP_SAN UPSTREAM_PEER_ISSUER UPSTREAM_PEER_SUBJECT UPSTREAM_PEER_URI_SAN
        UPSTREAM_PROTOCOL UPSTREAM_REMOTE_ADDRESS UPSTREAM_REMOTE_ADDRESS_WITHOUT_PORT UPSTREAM_REMOTE_PORT
        UPSTREAM_REQUEST_ATTEMPT_COUNT UPSTREAM_TLS_CIPHER UPSTREAM_TLS_SESSION_ID UPSTREAM_TLS_VERSION
        UPSTREAM_TRANSPORT_FAILURE_REASON UPSTREAM_WIRE_BYTES_RECEIVED UPSTREAM_WIRE_BYTES_SENT VIRTUAL_CLUSTER_NAME
        """
}
