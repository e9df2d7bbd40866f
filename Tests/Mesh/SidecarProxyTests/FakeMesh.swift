import APIClient
import Certificates
import Foundation
import NIOCore
import SidecarProxy
import Synchronization
import Testing
import Units

/// A mesh with its CA, and a fake agent whose HTTP API returns what a test specifies. Like a real agent, it supports
/// blocking queries.
final class FakeMesh: AgentAPI {
    private struct Answer {
        var index: UInt64
        var body: String
    }

    private struct State {
        var authority: MeshAuthority
        var answers: [String: Answer] = [:]
        var held: Set<String> = []
        var isAway = false
        var refusesCalls = false
    }

    private let state: Mutex<State>

    init() throws {
        let secret = ClusterSecret.generate()
        self.state = Mutex(
            State(
                authority: try MeshAuthority(
                    clusterID: secret.clusterID, sealer: Sealer(secret),
                    now: UnixSeconds.now().adding(seconds: -400_000))))
        try self.tellRoots()
    }

    var trustDomain: String { self.state.withLock { $0.authority.state.trustDomain } }
    func setAway(_ isAway: Bool) { self.state.withLock { $0.isAway = isAway } }

    func refuseCalls() { self.state.withLock { $0.refusesCalls = true } }

    func tell(_ path: String, _ body: String) {
        self.state.withLock { state in
            state.held.remove(path)
            state.answers[path] = Answer(index: (state.answers[path]?.index ?? 1) + 1, body: body)
        }
    }

    /// Questions for this path wait until there is a new answer.
    func hold(_ path: String) { self.state.withLock { _ = $0.held.insert(path) } }

    // MARK: - Certificates

    func tellRoots() throws {
        let roots = try self.state.withLock { try $0.authority.state.roots(at: 1) }
        let about = #""ID":"1","Name":"root","NotAfter":"2036-01-01T00:00:00Z","Active":true"#
        let list = try roots.roots.map { #"{\#(about),"RootCert":\#(try Self.json($0.certificate))}"# }
            .joined(separator: ",")
        self.tell("/v1/agent/connect/ca/roots", #"{"TrustDomain":"\#(roots.trustDomain)","Roots":[\#(list)]}"#)
    }

    func rotate() throws {
        try self.state.withLock { state in
            let isRotated = try state.authority.configure(
                MeshAuthoritySettings(), MeshAuthorityMaterial(privateKey: MeshKey().pem), at: 1, now: .now())
            try #require(isRotated)
        }
        try self.tellRoots()
    }

    /// Returns a new leaf with its key.
    func leaf(_ service: String, signedAt time: UnixSeconds = .now()) throws -> (
        chain: String, key: String, uri: String
    ) {
        let key = MeshKey()
        return try self.state.withLock { state in
            let uri = "spiffe://\(state.authority.state.trustDomain)/ns/default/dc/dc1/svc/\(service)"
            let leaf = try state.authority.issuer().sign(
                csrDER: key.request(), uri: uri, service: service, now: time)
            return (leaf.certificateChain, key.pem, uri)
        }
    }

    /// - Parameter name: the service in the certificate. Nil to use `service`.
    func tellLeaf(_ service: String, as name: String? = nil, signedAt time: UnixSeconds = .now()) throws {
        // A proxy opens no listener without rules.
        let hasRules: Bool = self.state.withLock { $0.answers["/v1/agent/connect/rules/\(service)"] != nil }
        if !hasRules { try self.tellRules(service, [:]) }
        let leaf = try self.leaf(name ?? service, signedAt: time)
        self.tell(
            "/v1/agent/connect/ca/leaf/\(service)",
            #"{"CertPEM":\#(try Self.json(leaf.chain)),"PrivateKeyPEM":\#(try Self.json(leaf.key)),"ServiceURI":"\#(leaf.uri)"}"#
        )
    }

    private static func json(_ text: String) throws -> String {
        String(decoding: try JSONEncoder().encode(text), as: UTF8.self)
    }

    // MARK: - Other responses

    func tellRules(_ service: String, _ sources: [String: Bool], others: Bool = false) throws {
        let sources: String = .init(decoding: try JSONEncoder().encode(sources), as: UTF8.self)
        self.tell("/v1/agent/connect/rules/\(service)", #"{"Sources":\#(sources),"Others":\#(others)}"#)
    }

    /// - Parameters:
    ///   - filter: the question for which these are the answer.
    ///   - status: of the only check of each instance.
    func tellInstances(_ service: String, _ ports: [Int], filter: String = "", status: String = "passing") {
        let list = ports.map {
            #"{"Node":{"Address":"127.0.0.1"},"Service":{"Address":"","Port":\#($0)},"Checks":[{"Status":"\#(status)"}]}"#
        }
        let filter = filter.isEmpty ? "" : #"(\#(filter)) or Service.Kind == "terminating-gateway""#
        self.tell(Self.key("/v1/health/connect/\(service)", filter), "[\(list.joined(separator: ","))]")
    }

    private static func key(_ path: String, _ filter: String) -> String {
        filter.isEmpty ? path : "\(path)?filter=\(filter)"
    }

    /// - Parameter connections: the answer for connections, if requests have another chain.
    func tellChain(_ service: String, _ chain: String, connections: String? = nil) {
        if let connections { self.tell("POST /v1/discovery-chain/\(service)", connections) }
        self.tell("/v1/discovery-chain/\(service)", chain)
    }

    // MARK: - AgentAPI

    struct Away: Error {}

    func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        #expect(method == (body == nil ? .GET : .POST))
        // test_mesh_traffic.py compares the counts with real calls.
        if path.hasPrefix("/v1/agent/connect/calls/") {
            guard self.state.withLock({ $0.refusesCalls }) else { throw Away() }
            return AgentReply(status: 403, body: Array("Permission denied".utf8))
        }
        if let body { #expect(String(decoding: body, as: UTF8.self) == #"{"OverrideProtocol":"tcp"}"#) }
        let path = Self.key(method == .POST ? "POST \(path)" : path, query.first { $0.0 == "filter" }?.1 ?? "")
        let known = query.first { $0.0 == "index" }.flatMap { UInt64($0.1 ?? "") }
        while true {
            let (answer, isAway, isHeld) = self.state.withLock { ($0.answers[path], $0.isAway, $0.held.contains(path)) }
            if isAway { throw Away() }
            if isHeld { try await Task.sleep(for: .milliseconds(5)); continue }
            guard let answer else { return AgentReply(status: 404, body: Array("nothing here".utf8)) }
            if answer.index != known {
                return AgentReply(
                    status: 200, headers: [("X-Consul-Index", "\(answer.index)")], body: Array(answer.body.utf8))
            }
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}

/// Checks the condition every few milliseconds. Returns false if it is not true within 40 s.
func eventually(_ condition: () async throws -> Bool) async rethrows -> Bool {
    for _ in 0..<8000 {
        if try await condition() { return true }
        try? await Task.sleep(for: .milliseconds(5))
    }
    return false
}
