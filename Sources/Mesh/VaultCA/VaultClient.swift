import Certificates
import ClusterAPI
import Cryptography
import FoundationEssentials
import JSON
import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import TextFiles
import Units
import WebClient

/// Sends requests to Vault's HTTP API, with limits for the time and the size of an answer.
struct VaultClient: Sendable {
    struct Reply {
        var status: Int
        var body: [UInt8]
        /// Names Vault and the request.
        fileprivate var request: String
        fileprivate var secrets: [Secret]
        /// The pause that Vault asks for, in seconds.
        fileprivate var retryAfter: UInt64

        var text: String { String(decoding: self.body, as: UTF8.self) }

        /// A field of a block of the JSON, such as `data`.
        subscript(block: String, name: String) -> JSONValue? {
            (try? JSONValue.parse(self.body))?.fields[block]?.fields[name]
        }

        /// What Vault has answered, in one line.
        var complaint: String {
            let errors = (try? JSONValue.parse(self.body))?.fields["errors"]?.elements.compactMap(\.text) ?? []
            let words: String = Redaction.repeating(errors.joined(separator: "; "), hiding: self.secrets)
            let advice = self.status == 403 ? ". Check that the token is valid, and that its policy has this path" : ""
            return "\(self.request): \(self.status) \(words.prefix(300))".trimmed + advice
        }

        @discardableResult
        func demandSuccess() throws(ClusterError) -> Reply {
            guard (200..<300).contains(self.status) else { throw .vault(self.complaint) }
            return self
        }

        func demandText(_ block: String, _ name: String) throws(ClusterError) -> String {
            guard let text = try self.demandSuccess()[block, name]?.text, !text.isEmpty else {
                throw .vault("\(self.request): the response has no \(name)")
            }
            return text
        }
    }

    private let address: String
    private let web: WebClient
    /// Empty before a login.
    var token: Secret = ""

    private static let mostBytes = 1024 * 1024
    private static let pauses: [Nanoseconds] = [.milliseconds(250), .milliseconds(750), .milliseconds(1500)]
    /// In seconds. An operator may be waiting for the response.
    private static let longestRetryAfter: UInt64 = 5

    /// Reads the files for TLS, so each new client has their present content.
    init(_ settings: VaultSettings) async throws(ClusterError) {
        self.address = settings.address
        self.web = WebClient(settings: try await Self.blocking { try Self.webSettings(settings.tls) })
    }

    /// Repeats the request up to three times while Vault is busy or fails.
    /// - Parameters:
    ///   - path: below `/v1/`.
    ///   - body: nil for a GET.
    ///   - isRepeatable: false if Vault must not carry it out twice. A 500, 502 or 504 may come after it has done so.
    func send(
        _ path: String, _ body: [String: JSONValue]? = nil, namespace: String, seconds: Int64 = 5,
        isRepeatable: Bool = true
    ) async throws(ClusterError) -> Reply {
        let passing: [Int] = isRepeatable ? [412, 429, 500, 502, 503, 504] : [412, 429, 503]
        for pause in Self.pauses {
            let reply: Reply = try await self.sendOnce(path, body, namespace: namespace, seconds: seconds)
            guard passing.contains(reply.status), reply.retryAfter <= Self.longestRetryAfter else { return reply }
            let time: Nanoseconds = max(pause, .seconds(reply.retryAfter))
            do { try await Task.sleep(nanoseconds: time.rawValue) } catch { throw .shuttingDown }
        }
        return try await self.sendOnce(path, body, namespace: namespace, seconds: seconds)
    }

    private func sendOnce(
        _ path: String, _ body: [String: JSONValue]?, namespace: String, seconds: Int64
    ) async throws(ClusterError) -> Reply {
        let method = body == nil ? "GET" : "POST"
        let name = "\(method) \(self.address)/v1/\(path)"
        do {
            var request = WebRequest(method, try WebURL("\(self.address)/v1/\(path)"))
            request.timeout = .seconds(seconds)
            // A Vault agent before the server may demand the last one.
            request.headers = HeaderFields(["User-Agent": "Serai", "X-Vault-Request": "true"])
            if !self.token.isEmpty { request.headers.add(name: "X-Vault-Token", value: self.token.exposed) }
            if !namespace.isEmpty { request.headers.add(name: "X-Vault-Namespace", value: namespace) }
            if let body { request.body = ByteBuffer(bytes: JSONValue(body).encoded()) }
            let response = try await self.web.send(request)
            let bytes = Array(try await response.body.collect(upTo: Self.mostBytes).readableBytesView)
            // The answer may repeat the request's JSON as text.
            let secrets: [Secret] =
                [self.token]
                + ["role_id", "secret_id", "jwt"].compactMap { body?[$0] }.flatMap { value in
                    [
                        Secret(value.text ?? ""),
                        Secret(String(decoding: value.encoded().dropFirst().dropLast(), as: UTF8.self)),
                    ]
                }
            // A short one, such as `root`, is also an ordinary word.
            return Reply(
                status: response.status.code, body: bytes, request: name,
                secrets: secrets.filter { $0.exposed.utf8.count >= 8 },
                retryAfter: UInt64(response.headers.first(name: "Retry-After") ?? "") ?? 0
            )
        } catch {
            if Task.isCancelled { throw .shuttingDown }
            throw .vault("\(name): \(Self.reason(error))")
        }
    }

    private static func reason(_ error: any Error) -> String {
        switch error as? WebError {
        case .unreachable(let cause)?, .insecure(let cause)?, .broken(let cause)?: SocketFailure.text(cause)
        case .proxy(let address, let cause)?: "the proxy \(address): \(self.reason(cause))"
        default: "\(error)"
        }
    }

    // MARK: - Files

    /// The content of a file with one credential.
    static func credential(in path: String) async throws(ClusterError) -> String {
        try await self.blocking { try Self.text(of: path, "AuthMethod").trimmed }
    }

    private static func blocking<Value: Sendable>(
        _ work: @escaping @Sendable () throws -> Value
    ) async throws(ClusterError) -> Value {
        do { return try await NIOThreadPool.singleton.runIfActive(work) } catch {
            throw error as? ClusterError ?? .shuttingDown
        }
    }

    private static func text(of path: String, _ key: String) throws(ClusterError) -> String {
        let bytes: [UInt8]
        do throws(CertificatesError) { bytes = try SecretFile.read(path, secret: false) } catch {
            throw .vault("\(key): \(error)")
        }
        do throws(PlainTextError) { return String(decoding: try PlainText.pem(bytes), as: UTF8.self) } catch {
            throw .vault("\(key): \(path): \(error)")
        }
    }

    private static func webSettings(_ tls: VaultSettings.TLS) throws(ClusterError) -> WebClient.Settings {
        var settings = WebClient.Settings()
        // A standby that does not forward requests names the active server.
        settings.followsRedirects = true
        settings.staysEncrypted = true
        settings.proxies = .ofProcess
        settings.limits.headBytes = 64 * 1024
        if !tls.serverName.isEmpty { settings.serverName = tls.serverName }
        if tls.skipsVerification {
            settings.tls.certificateVerification = .none
        } else if let anchors = try self.anchors(tls) {
            settings.tls.trustRoots = .certificates([])
            settings.trust = { try anchors.check(server: $0) }
        }
        if tls.certificateFile.isEmpty { return settings }
        let (chain, key) = (
            try self.text(of: tls.certificateFile, "CertFile"), try self.text(of: tls.keyFile, "KeyFile")
        )
        guard let certificates = try? NIOSSLCertificate.fromPEMBytes(Array(chain.utf8)), !certificates.isEmpty else {
            throw .vault("CertFile: \(tls.certificateFile) has no certificate in PEM")
        }
        guard let own = try? NIOSSLPrivateKey(bytes: Array(key.utf8), format: .pem) else {
            throw .vault("KeyFile: \(tls.keyFile) has no unencrypted key in PEM")
        }
        settings.tls.certificateChain = certificates.map { .certificate($0) }
        settings.tls.privateKey = .privateKey(own)
        return settings
    }

    /// Nil for the CAs of the system. As in Vault's own client, the file wins over the folder.
    private static func anchors(_ tls: VaultSettings.TLS) throws(ClusterError) -> TrustAnchors? {
        var (key, place, pem) = ("CAFile", tls.authorityFile, "")
        if !place.isEmpty {
            pem = try self.text(of: place, key)
        } else if tls.authorityFolder.isEmpty {
            return nil
        } else {
            (key, place) = ("CAPath", tls.authorityFolder)
            let names = (try? FileManager.default.contentsOfDirectory(atPath: place)) ?? []
            for name in names.sorted().prefix(1000) {
                pem += ((try? self.text(of: "\(place)/\(name)", key)) ?? "") + "\n"
            }
        }
        do throws(CryptographyError) { return try TrustAnchors(pem: pem) } catch {
            throw .vault("\(key): \(place): \(error)")
        }
    }
}

extension ClusterError {
    static func vault(_ text: String) -> ClusterError { .refused(.failed, text) }
}
