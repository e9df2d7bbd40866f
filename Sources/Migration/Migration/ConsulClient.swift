import ClusterAPI
import ConsulImport
import ConsulRecords
import Forwarding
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
        let json: String = .init(decoding: (try? JSONEncoder().encode(self)) ?? Data(), as: UTF8.self)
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
    /// False if there is a server, although it has sent no status.
    var isSilence: Bool = true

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
    private let servers: Mutex<ConsulServers>
    /// The requests under way, with the places of their servers.
    private let pending: Mutex<[Task<Result<Reply, ConsulFailure>, Never>: (place: Int, isRepeatable: Bool)]> = .init(
        [:])

    private typealias Reply = (head: PeerHTTPResponse, stream: BodyStream?)

    /// The bytes of all answers that are being read.
    private let collected: Atomic<Int> = Atomic(0)

    private static let mostCollected: Int = 512 << 20

    public init(addresses: [String], access: ConsulAccess) throws(ConsulFailure) {
        (self.addresses, self.access) = (addresses, access)
        self.servers = Mutex(ConsulServers(count: addresses.count))
        var settings: WebClient.Settings = .init()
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

    private struct Call: Sendable {
        var method: String = "GET"
        var target: String
        /// Nil for the migration's own.
        var token: String?
        var body: ByteBuffer = .init()
        var timeout: Nanoseconds
        var isStream: Bool = false

        var isRepeatable: Bool { self.method == "GET" || self.target.hasPrefix("/v1/session/renew/") }

        /// A second wait would outlast the caller's. A blocking query may return early.
        mutating func stopBlocking() {
            guard !self.isStream, let mark = self.target.firstIndex(of: "?") else { return }
            let kept: [Substring] = self.target[mark...].dropFirst().split(separator: "&").filter {
                !$0.hasPrefix("index=")
            }
            self.target = String(self.target[...mark]) + kept.joined(separator: "&")
            self.timeout = min(self.timeout, .seconds(15))
        }
    }

    /// A write goes to another server only if it has certainly had no effect.
    private func perform(_ call: Call) async throws(ConsulFailure) -> Reply {
        var call: Call = call
        var result: Result<Reply, ConsulFailure> = .failure(ConsulFailure("", wasSent: false))
        var untried: Set<Int> = Set(self.urls.indices)
        while let place = self.servers.withLock({ $0.order }).first(where: { untried.contains($0) }) {
            untried.remove(place)
            if self.urls.count > 1 {
                result = await self.watchedAttempt(call, at: place)
            } else {
                result = await self.attempt(call, at: place)
            }
            if Task.isCancelled { break }
            switch result {
            case .success(let reply):
                // Each server has its own limits.
                if reply.head.status != 429 { return reply }
            case .failure(let failure):
                self.servers.withLock { $0.passOver(place) }
                if failure.wasSent, !call.isRepeatable { throw failure }
                if failure.wasSent { call.stopBlocking() }
            }
        }
        return try result.get()
    }

    /// An attempt that `probe` can end.
    private func watchedAttempt(_ call: Call, at place: Int) async -> Result<Reply, ConsulFailure> {
        let task: Task<Result<Reply, ConsulFailure>, Never> = Task { await self.attempt(call, at: place) }
        self.pending.withLock { $0[task] = (place, call.isRepeatable) }
        defer { self.pending.withLock { $0[task] = nil } }
        return await withTaskCancellationHandler(operation: { await task.value }, onCancel: { task.cancel() })
    }

    private func attempt(_ call: Call, at place: Int) async -> Result<Reply, ConsulFailure> {
        var request: WebRequest = .init(call.method, self.urls[place])
        (request.url.target, request.body) = (call.target, call.body)
        request.timeout = .nanoseconds(Int64(clamping: call.timeout.rawValue))
        let token: String = call.token ?? self.access.token.exposed
        if !token.isEmpty { request.headers.add(name: "X-Consul-Token", value: token) }
        let response: WebResponse
        do { response = try await self.client.send(request) } catch {
            var failure: ConsulFailure = Self.failure(error, at: self.addresses[place])
            switch error {
            case WebError.insecure, WebError.broken: failure.isSilence = false
            default: break
            }
            return .failure(failure)
        }
        if call.isStream, response.status.code == 200 {
            let pieces: Pieces = .init(response.body.makeAsyncIterator())
            return .success((head: Self.head(of: response), stream: BodyStream { try await pieces.iterator.next() }))
        }
        do throws(ConsulFailure) {
            return .success((head: try await self.whole(response), stream: nil))
        } catch {
            return .failure(error)
        }
    }

    /// Nil if the server is silent, and "" if it knows no leader. A server that is cut off from the others still answers.
    private func leader(at place: Int) async -> String? {
        let call: Call = .init(target: "/v1/status/leader", timeout: .seconds(2))
        guard case .success(let reply) = await self.attempt(call, at: place) else { return nil }
        return reply.head.status == 200 && reply.head.text.contains(":") ? reply.head.text : ""
    }

    /// Asks the server that gets the requests. If it knows no leader, later ones go to the next server.
    func findsLeader() async -> Bool {
        let place: Int = self.servers.withLock { $0.order.first } ?? 0
        if await self.leader(at: place)?.isEmpty == false { return true }
        self.servers.withLock { $0.passOver(place) }
        return false
    }

    /// Asks all servers. Reads and renewals that wait at a failed one go on at another. Writes at a silent one fail.
    /// - Returns: true if any knows a leader.
    func probe() async -> Bool {
        let responses: [Int: String] = await withTaskGroup(of: (Int, String?).self) { group in
            for place in self.urls.indices { group.addTask { (place, await self.leader(at: place)) } }
            var found: [Int: String] = [:]
            for await (place, leader) in group { found[place] = leader }
            return found
        }
        let leaders: [Int: String] = responses.filter { !$0.value.isEmpty }
        let left: Set<Int> = self.servers.withLock { $0.note(leaders: leaders) }
        if !left.isEmpty {
            for (task, call) in self.pending.withLock({ $0 })
            where left.contains(call.place) && (call.isRepeatable || responses[call.place] == nil) { task.cancel() }
        }
        return !leaders.isEmpty
    }

    /// Asks all servers three times, over five seconds. Only silence counts as a loss.
    /// - Returns: the address of one that runs.
    func findRunningServer() async throws -> String? {
        for round in 0..<3 {
            if round > 0 { try await Task.sleep(for: .milliseconds(2500)) }
            let found: String? = await withTaskGroup(of: String?.self) { group in
                for place in self.urls.indices {
                    group.addTask {
                        let call: Call = .init(target: "/v1/status/leader", timeout: .seconds(2))
                        if case .failure(let failure) = await self.attempt(call, at: place), failure.isSilence {
                            return nil
                        }
                        return self.addresses[place]
                    }
                }
                return await group.reduce(nil) { $0 ?? $1 }
            }
            if let found { return found }
        }
        return nil
    }

    private static func failure(_ error: any Error, at address: String) -> ConsulFailure {
        switch error {
        case WebError.unreachable(let cause):
            let first: (any Error)? = (cause as? NIOConnectionError).map { $0.connectionErrors.first?.error } ?? cause
            let why: String = first.map { SocketFailure.text($0) } ?? "no such host"
            return ConsulFailure("Consul can't be reached at \(address): \(why)", wasSent: false)
        case WebError.insecure(NIOSSLError.handshakeFailed(let cause)):
            return ConsulFailure("TLS with Consul at \(address) has failed: \(self.advice(cause))", wasSent: false)
        default: return ConsulFailure("Consul at \(address) has not responded: \(self.advice(error))")
        }
    }

    private static func advice(_ error: any Error) -> String {
        let text: String = "\(error)"
        if text.contains("CERTIFICATE_VERIFY_FAILED") { return "its certificate is not trusted. Give -consul-ca-file" }
        if text.contains("failedToValidateHostname") {
            return "its certificate has another name. Give -consul-tls-server-name, such as server.dc1.consul"
        }
        if error is CancellationError { return "it is silent, or has no leader" }
        if text.contains("WRONG_VERSION_NUMBER") { return "the port does not speak TLS" }
        return text.contains("ALERT_")
            ? "it refuses this client. Give -consul-client-cert and -consul-client-key" : text
    }

    /// Returns any answer, with the headers that a client of Consul reads.
    func send(
        _ method: String, _ target: String, token: String? = nil, body: ByteBuffer = ByteBuffer(),
        timeout: Nanoseconds = .seconds(10)
    ) async throws(ConsulFailure) -> PeerHTTPResponse {
        try await self.perform(Call(method: method, target: target, token: token, body: body, timeout: timeout)).head
    }

    private static func head(of response: WebResponse) -> PeerHTTPResponse {
        var answer: PeerHTTPResponse = .init()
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
                    throw ConsulFailure("the responses in flight have more than \(Self.mostCollected >> 20) MiB")
                }
            }
        } catch {
            throw ConsulFailure("Consul's response can't be read: \(error)")
        }
        answer.body = body
        return answer
    }

    /// - Returns: no stream unless the status is 200. The answer has its body then.
    func stream(_ target: String, token: String?) async throws(ConsulFailure) -> (PeerHTTPResponse, BodyStream?) {
        let reply: Reply = try await self.perform(
            Call(target: target, token: token, timeout: .seconds(900), isStream: true))
        return (reply.head, reply.stream)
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
            "Consul responds to \(method) \(target.prefix { $0 != "?" }) with \(status): \(said)"
                + (status == 403 ? ". Give serai migrate start a valid management token" : ""), status: status)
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
        let token: JSONValue = answer.status == 200 ? try answer.json : .null
        func manages(_ holder: JSONValue) -> Bool {
            holder[field: "Policies"].elements.contains { $0.text("ID") == "00000000-0000-0000-0000-000000000001" }
        }
        if manages(token) { return true }
        for link in token[field: "Roles"].elements {
            let role: PeerHTTPResponse = try await self.send(
                "GET", "/v1/acl/role/\(PercentEncoding.of(link.text("ID")))")
            if role.status == 200, manages(try role.json) { return true }
        }
        throw ConsulFailure(
            "the token for Consul is missing, unknown there, or lacks the policy global-management. Name one that has it with "
                + "-consul-token-file, or run serai migrate start again with it", status: 403)
    }

    /// Returns everything that Consul holds, from a backup that its leader makes now.
    public func state(
        seeing: ((KVEntry) -> Void)? = nil, progress: @escaping @Sendable (Int) -> Void = { _ in }
    ) async throws(ConsulFailure) -> ConsulState {
        var (answer, stream): (PeerHTTPResponse, BodyStream?) = try await self.stream("/v1/snapshot", token: nil)
        if answer.text.contains("cannot take snapshot now") {
            // After a change of its servers, Consul needs one more entry. This one changes nothing: no key has the index 1.
            try await self.demand("DELETE", "/v1/kv/serai-migration?cas=1")
            (answer, stream) = try await self.stream("/v1/snapshot", token: nil)
        }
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
                throw ConsulFailure("the response is no JSON: is this the HTTP API of Consul?")
            }
            return json
        }
    }

    /// `X-Consul-Index`, or 0.
    var index: UInt64 {
        self.headers.first { $0.name.asciiLowercased == "x-consul-index" }.flatMap { UInt64($0.value) } ?? 0
    }
}
