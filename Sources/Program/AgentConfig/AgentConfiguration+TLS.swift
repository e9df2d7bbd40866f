import HTTPAPI
import Sockets

// The settings for HTTPS, xDS over TLS, and Unix sockets. RPC has its own certificates and uses none of these keys.
extension AgentConfiguration {
    mutating func readHTTPS(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        func path(_ key: String) -> String? {
            ["tls.https.\(key)", "tls.defaults.\(key)", key].first { reader.text($0)?.isEmpty == false }
        }
        func text(_ key: String) -> String? { path(key).flatMap { reader.text($0) } }
        let verifies =
            reader.flag("tls.https.verify_incoming") ?? reader.flag("tls.defaults.verify_incoming")
            ?? reader.flag("verify_incoming_https") ?? reader.flag("verify_incoming") ?? false
        let certificate = text("cert_file")
        let key = text("key_file")
        guard self.ports.https != nil else {
            if self.checkTLS == nil, self.ports.grpcTLS == nil,
                certificate != nil || text("ca_file") != nil && self.introduction == nil
            {
                self.warnings.append(
                    "tls: certificates have no effect without ports.https: RPC is always mutual TLS under the "
                        + "cluster's own CA")
            }
            return
        }
        var settings = self.listener(of: "tls.https", certificate: certificate, key: key)
        settings.authorityFile = text("ca_file")
        settings.authorityFolder = text("ca_path")
        settings.verifiesClients = verifies
        if verifies, settings.authorityFile == nil, settings.authorityFolder == nil {
            let why = "needs ca_file or ca_path with the CAs of the clients' certificates"
            self.problems.append(.invalid(key: "verify_incoming", why: why, place: nil))
            settings.verifiesClients = false
        }
        if let key = path("tls_min_version"), let version = reader.text(key) {
            settings.minimumVersion = try Self.version(version, of: key)
        }
        self.https = settings
    }

    mutating func readXdsTLS(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        guard self.ports.grpcTLS != nil else { return }
        func text(_ key: String) -> String? {
            ["tls.grpc.\(key)", "tls.defaults.\(key)", key].lazy.compactMap { reader.text($0) }.first { !$0.isEmpty }
        }
        var settings = self.listener(of: "tls.grpc", certificate: text("cert_file"), key: text("key_file"))
        settings.applicationProtocols = ["h2"]
        let verifies =
            reader.flag("tls.grpc.verify_incoming") ?? reader.flag("tls.defaults.verify_incoming") ?? false
        let authority = text("ca_file")
        if verifies, authority == nil {
            throw .invalid(
                key: "tls.grpc.verify_incoming",
                why: "needs tls.grpc.ca_file with the CAs of the clients' certificates",
                place: nil)
        }
        settings.authorityFile = authority
        settings.verifiesClients = verifies
        self.xdsTLS = settings
    }

    /// Without both files, the listener has the node's certificate.
    private mutating func listener(of block: String, certificate: String?, key: String?) -> TLSListenerSettings {
        if let certificate, let key { return TLSListenerSettings(certificateFile: certificate, keyFile: key) }
        if certificate != nil || key != nil {
            self.warnings.append(
                "\(block): cert_file and key_file belong together: the node's certificate from the cluster's CA is used"
            )
        }
        return TLSListenerSettings()
    }

    /// Accepts both of Consul's spellings. Versions before 1.2 are accepted but mean 1.2.
    private static func version(_ text: String, of key: String) throws(AgentConfigurationError)
        -> TLSListenerSettings.Version
    {
        switch text.lowercased() {
        case "tlsv1_3", "tls13": .tls13
        case "tlsv1_2", "tls12", "tlsv1_1", "tls11", "tlsv1_0", "tls10", "tls_auto": .tls12
        default:
            throw .invalid(key: key, why: "must be TLSv1_2 or TLSv1_3, not \(text)", place: nil)
        }
    }

    func validateUnixSockets() throws(AgentConfigurationError) {
        do throws(UnixSocketPermissions.Failure) {
            try self.unixSockets.validate()
        } catch {
            // The error's text begins with the key.
            let parts = "\(error)".split(separator: ": ", maxSplits: 1).map(String.init)
            throw .invalid(key: parts[0], why: parts.count > 1 ? parts[1] : "can't be used", place: nil)
        }
    }
}

extension ConfigurationKeys {
    static let tls: [ConfigurationKey] = httpsTLS + otherTLS

    private static let httpsTLS: [ConfigurationKey] =
        ["tls.https.", "tls.defaults.", ""].flatMap { place -> [ConfigurationKey] in
            func words(_ text: String, isForXds: Bool = true) -> String {
                switch place {
                case "tls.https.": text
                case _ where isForXds: "default for `tls.https` and `tls.grpc`"
                default: "default for `tls.https`"
                }
            }
            return [
                .live("\(place)cert_file", .text, words("PEM file with the certificate and its intermediates")),
                .live("\(place)key_file", .text, words("PEM file with the private key")),
                .live("\(place)ca_file", .text, words("PEM file with the CAs of client certificates")),
                .live("\(place)ca_path", .text, words("directory with such files", isForXds: false)),
                .live(
                    "\(place)verify_incoming", .flag,
                    words("clients must present a certificate", isForXds: !place.isEmpty)),
                .live(
                    "\(place)tls_min_version", .text,
                    words("`TLSv1_2` or `TLSv1_3`; older versions mean `TLSv1_2`", isForXds: false)),
            ]
        }

    private static let otherTLS: [ConfigurationKey] = [
        .live(
            "tls.grpc.cert_file", .text,
            "for `ports.grpc_tls`: PEM file with the certificate and its intermediates"),
        .live("tls.grpc.key_file", .text, "PEM file with the private key"),
        .live("tls.grpc.ca_file", .text, "PEM file with the CAs of client certificates"),
        .live("tls.grpc.verify_incoming", .flag, default: "false", "clients must present a certificate"),
        .live(
            "tls.internal_rpc.ca_file", .text, default: "`tls.defaults`",
            "for `enable_agent_tls_for_checks`; `auto_config` finds the cluster's CA in it"),
        .live(
            "tls.internal_rpc.ca_path", .text, default: "`tls.defaults`", "directory with such files"),
        .live(
            "tls.internal_rpc.cert_file", .text, default: "`tls.defaults`",
            "only for `enable_agent_tls_for_checks`"),
        .live(
            "tls.internal_rpc.key_file", .text, default: "`tls.defaults`", "only for `enable_agent_tls_for_checks`"),
        .live("verify_incoming_https", .flag, "the same as `tls.https.verify_incoming`"),
        .used(
            "unix_sockets.user", .optionalText(\.unixSockets.user),
            "owner of the Unix sockets for HTTP: a name or a number"),
        .used("unix_sockets.group", .optionalText(\.unixSockets.group), "group of these sockets: a name or a number"),
        .used(
            "unix_sockets.mode", .optionalText(\.unixSockets.mode),
            "mode of these sockets in octal digits, such as `0660`"),
    ]
}
