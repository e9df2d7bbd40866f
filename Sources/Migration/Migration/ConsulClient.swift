import ClusterAPI
import ConsulImport
import ConsulRecords
import FoundationEssentials
import HTTPAPI
import JSON
import NIOCore
import NIOPosix
import NIOSSL
import Protocol
import Registry
import Sockets
import Synchronization
import Units
import WebClient

/// The settings for using Consul's API. The texts of certificates and keys are in PEM, and "" if there are none.
public struct ConsulAccess: Sendable, Equatable, Codable {
    /// A management token.
    @EncodedSecret public var token: Secret = ""
    public var authorities: String = ""
    public var certificate: String = ""
    @EncodedSecret public var key: Secret = ""
    public var serverName: String = ""

    public init() {}

    private enum CodingKeys: String, CodingKey {
        case token = "Token"
        case authorities = "CACert"
        case certificate = "ClientCert"
        case key = "ClientKey"
        case serverName = "TLSServerName"
    }

    func sealed(_ secrets: TokenSecrets) throws(ClusterError) -> String {
        let json: String = String(decoding: (try? JSONEncoder().encode(self)) ?? Data(), as: UTF8.self)
        return try secrets.seal(json, "the token for Consul", context: MigrationRecord.kind)
    }

    init(sealed: String, _ secrets: TokenSecrets) throws {
        let json: String = try secrets.open(sealed, "the token for Consul", context: MigrationRecord.kind)
        self = try JSONDecoder().decode(Self.self, from: Data(json.utf8))
    }
}

/// Why Consul has not answered as expected. The text is for the operator.
public struct ConsulFailure: Error, CustomStringConvertible {
    public let description: String
    /// False if the request has certainly not reached Consul.
    var wasSent: Bool = true
    var status: Int = 0

    init(_ description: String, wasSent: Bool = true, status: Int = 0) {
        (self.description, self.wasSent, self.status) = (description, wasSent, status)
    }
}

/// Sends requests to one of Consul's servers, and goes on to the next one when that fails.
public final class ConsulClient: Sendable {
    public let addresses: [String]
    let access: ConsulAccess
    private let urls: [WebURL]
    private let client: WebClient
    private let current: Atomic<Int> = Atomic(0)

    /// The bytes of all answers that are being read.
    private let collected: Atomic<Int> = Atomic(0)

    private static let mostCollected: Int = 512 << 20

    public init(addresses: [String], access: ConsulAccess) throws(ConsulFailure) {
        (self.addresses, self.access) = (addresses, access)
        var settings: WebClient.Settings = WebClient.Settings()
        settings.connectTimeout = .seconds(2)
        settings.serverName = access.serverName.isEmpty ? nil : access.serverName
        do {
            self.urls = try addresses.map { try WebURL($0) }
            if !access.authorities.isEmpty {
                settings.tls.trustRoots = .certificates(
                    try NIOSSLCertificate.fromPEMBytes(Array(access.authorities.utf8)))
            }
            if !access.certificate.isEmpty {
                settings.tls.certificateChain = try NIOSSLCertificate.fromPEMBytes(Array(access.certificate.utf8))
                    .map { .certificate($0) }
                settings.tls.privateKey = .privateKey(
                    try NIOSSLPrivateKey(bytes: Array(access.key.exposed.utf8), format: .pem))
            }
        } catch {
            throw ConsulFailure(
                "an address of Consul, or the file of -consul-ca-file, -consul-client-cert or -consul-client-key can't be used: \(error)"
            )
        }
        guard (1...16).contains(self.urls.count), self.urls.allSatisfy({ $0.user == nil && $0.host != nil }) else {
            throw ConsulFailure("name 1 to 16 servers of Consul, as http://HOST:PORT or https://HOST:PORT")
        }
        self.client = WebClient(settings: settings)
    }

    /// - Parameter token: nil for the migration's own.
    private func open(
        _ method: String, _ target: String, token: String?, body: ByteBuffer, timeout: Nanoseconds
    ) async throws(ConsulFailure) -> WebResponse {
        var failure: ConsulFailure = ConsulFailure("", wasSent: false)
        let first: Int = self.current.load(ordering: .relaxed)
        for place in (first..<first + self.urls.count).map({ $0 % self.urls.count }) where !failure.wasSent {
            var request: WebRequest = WebRequest(method, self.urls[place])
            (request.url.target, request.body) = (target, body)
            request.timeout = .nanoseconds(Int64(clamping: timeout.rawValue))
            let token: String = token ?? self.access.token.exposed
            if !token.isEmpty { request.headers.add(name: "X-Consul-Token", value: token) }
            do {
                return try await self.client.send(request)
            } catch {
                failure = Self.failure(error, at: self.addresses[place])
                if Task.isCancelled { break }
                self.passOver(place)
            }
        }
        throw failure
    }

    private func passOver(_ place: Int) {
        _ = self.current.compareExchange(expected: place, desired: (place + 1) % self.urls.count, ordering: .relaxed)
    }

    /// A server that is cut off from the others still answers. If it knows no leader, later requests go to the next one.
    func findsLeader() async -> Bool {
        let place: Int = self.current.load(ordering: .relaxed)
        let answer: PeerHTTPResponse? = try? await self.send("GET", "/v1/status/leader", timeout: .seconds(2))
        if answer?.status == 200, answer?.text.contains(":") == true { return true }
        self.passOver(place)
        return false
    }

    private static func failure(_ error: any Error, at address: String) -> ConsulFailure {
        switch error {
        case WebError.unreachable(let cause):
            let first: (any Error)? = (cause as? NIOConnectionError).map { $0.connectionErrors.first?.error } ?? cause
            let why: String = first.map { SocketFailure.text($0) } ?? "no such host"
            return ConsulFailure("Consul can't be reached at \(address): \(why)", wasSent: false)
        case WebError.insecure(NIOSSLError.handshakeFailed(let cause)):
            return ConsulFailure("TLS with Consul at \(address) has failed: \(self.advice(cause))", wasSent: false)
        default: return ConsulFailure("Consul at \(address) has not answered: \(self.advice(error))")
        }
    }

    private static func advice(_ error: any Error) -> String {
        let text: String = "\(error)"
        if text.contains("CERTIFICATE_VERIFY_FAILED") { return "its certificate is not trusted. Give -consul-ca-file" }
        if text.contains("WRONG_VERSION_NUMBER") { return "the port does not speak TLS" }
        return text.contains("ALERT_")
            ? "it refuses this client. Give -consul-client-cert and -consul-client-key" : text
    }

    /// Returns any answer, with the headers that a client of Consul reads.
    func send(
        _ method: String, _ target: String, token: String? = nil, body: ByteBuffer = ByteBuffer(),
        timeout: Nanoseconds = .seconds(10)
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        try await self.whole(try await self.open(method, target, token: token, body: body, timeout: timeout))
    }

    private static func head(of response: WebResponse) -> PeerHTTPResponse {
        var answer: PeerHTTPResponse = PeerHTTPResponse()
        answer.status = UInt32(clamping: response.status.code)
        answer.headers = response.headers.all.filter { field in
            ["x-consul-", "content-type", "location", "x-cache", "age", "retry-after"].contains {
                field.name.asciiLowercased.hasPrefix($0)
            }
        }.map { PeerHeader($0.name, $0.value) }
        return answer
    }

    private func whole(_ response: WebResponse) async throws(ConsulFailure) -> PeerHTTPResponse {
        var (answer, body): (PeerHTTPResponse, Data) = (Self.head(of: response), Data())
        defer { self.collected.subtract(body.count, ordering: .relaxed) }
        do {
            for try await piece in response.body {
                piece.withUnsafeReadableBytes { body.append(contentsOf: $0) }
                if self.collected.add(piece.readableBytes, ordering: .relaxed).newValue > Self.mostCollected {
                    throw ConsulFailure("the answers under way have more than \(Self.mostCollected >> 20) MiB")
                }
            }
        } catch {
            throw ConsulFailure("Consul's answer can't be read: \(error)")
        }
        answer.body = body
        return answer
    }

    /// - Returns: no stream unless the status is 200. The answer has its body then.
    func stream(_ target: String, token: String?) async throws(ConsulFailure) -> (PeerHTTPResponse, BodyStream?) {
        let response: WebResponse = try await self.open(
            "GET", target, token: token, body: ByteBuffer(), timeout: .seconds(900))
        guard response.status.code == 200 else { return (try await self.whole(response), nil) }
        let pieces: Pieces = Pieces(response.body.makeAsyncIterator())
        return (Self.head(of: response), BodyStream { try await pieces.iterator.next() })
    }

    /// Throws unless the status is 200.
    @discardableResult
    func demand(
        _ method: String, _ target: String, body: JSONValue? = nil, timeout: Nanoseconds = .seconds(10)
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        let answer: PeerHTTPResponse = try await self.send(
            method, target, body: ByteBuffer(bytes: body?.encoded() ?? []), timeout: timeout)
        guard answer.status == 200 else { throw self.refusal(method, target, Int(answer.status), answer.text) }
        return answer
    }

    private func refusal(_ method: String, _ target: String, _ status: Int, _ text: String) -> ConsulFailure {
        let said: String = Redaction.repeating(text, hiding: [self.access.token])
        return ConsulFailure(
            "Consul answers \(method) \(target.prefix { $0 != "?" }) with \(status): \(said)", status: status)
    }

    func json(_ target: String) async throws(ConsulFailure) -> JSONValue { try await self.demand("GET", target).json }

    /// Returns when the list has changed since `index`, or after a few seconds.
    func wait(for path: String, after index: UInt64, seconds: UInt64) async throws(ConsulFailure) -> PeerHTTPResponse {
        try await self.demand("GET", "\(path)?index=\(index)&wait=\(seconds)s", timeout: .seconds(seconds + 15))
    }

    /// Lists are empty for a token that may not read them. So no list counts without this.
    /// - Returns: false if Consul has no access control.
    @discardableResult
    func demandAllRights() async throws(ConsulFailure) -> Bool {
        let answer: PeerHTTPResponse = try await self.send("GET", "/v1/acl/token/self")
        if answer.status == 401 { return false }
        guard answer.status == 200 || answer.status == 403 else {
            throw self.refusal("GET", "/v1/acl/token/self", Int(answer.status), answer.text)
        }
        let policies: [JSONValue] = answer.status == 200 ? try answer.json[field: "Policies"].elements : []
        guard policies.contains(where: { $0.text("ID") == "00000000-0000-0000-0000-000000000001" }) else {
            throw ConsulFailure(
                "the token for Consul is missing, unknown there, or lacks the policy global-management. Name one that has it with "
                    + "-consul-token-file, or run serai migrate start again with it", status: 403)
        }
        return true
    }

    /// Returns everything that Consul holds, from a backup that its leader makes now.
    public func state(
        seeing: ((KVEntry) -> Void)? = nil, progress: @escaping @Sendable (Int) -> Void = { _ in }
    ) async throws(ConsulFailure) -> ConsulState {
        let (answer, stream) = try await self.stream("/v1/snapshot", token: nil)
        guard let stream else { throw self.refusal("GET", "/v1/snapshot", Int(answer.status), answer.text) }
        let content: BackupContent
        do {
            content = try await BackupContent(
                reading: {
                    let piece: ByteBuffer? = try await stream.next()
                    progress(piece?.readableBytes ?? 0)
                    return piece
                }, seeing: seeing)
        } catch {
            throw ConsulFailure("Consul's backup can't be read: \(error)")
        }
        guard case .consul(var state) = content else { throw ConsulFailure("the backup is not one of Consul") }
        try await self.addMissingMethods(to: &state)
        return state
    }

    /// Unchecked: one task reads the pieces, one after the other.
    private final class Pieces: @unchecked Sendable {
        let iterator: WebBody.AsyncIterator
        init(_ iterator: WebBody.AsyncIterator) { self.iterator = iterator }
    }

    /// Backups of older Consuls have only the first auth method of each type.
    private func addMissingMethods(to state: inout ConsulState) async throws(ConsulFailure) {
        guard let known = state.records[.authMethod]?.map({ $0.text("Name") }) else { return }
        for method in try await self.json("/v1/acl/auth-methods").elements where !known.contains(method.text("Name")) {
            let path: String = "/v1/acl/auth-method/\(PercentEncoding.of(method.text("Name")))"
            state.records[.authMethod]?.append(try await self.json(path))
        }
    }
}

extension PeerHTTPResponse {
    var text: String { String(decoding: self.body.prefix(300).dropLast(self.body.last == 0x0A ? 1 : 0), as: UTF8.self) }

    var json: JSONValue {
        get throws(ConsulFailure) {
            guard let json = try? JSONValue.parse(Array(self.body)) else {
                throw ConsulFailure("the answer is no JSON: is this the HTTP API of Consul?")
            }
            return json
        }
    }

    /// `X-Consul-Index`, or 0.
    var index: UInt64 {
        self.headers.first { $0.name.asciiLowercased == "x-consul-index" }.flatMap { UInt64($0.value) } ?? 0
    }
}
