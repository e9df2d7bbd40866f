import Certificates
import Protocol
import Units

/// A node's requests to the mesh's CA. A server answers them itself, and a client agent sends them to its server.
/// If the CA has no answer, both throw what `ClusterError.init(mesh:text:)` makes of its reason.
public protocol MeshQuestions: Sendable {
    /// - Parameter token: nil if only the registration entitles this node to the leaf.
    func sign(_ wanted: MeshSignRequest, token: String?) async throws(ClusterError) -> MeshSignAnswer

    func certificate(_ wanted: GatewayCertificateRequest) async throws(ClusterError) -> GatewayCertificate

    /// - Parameter index: the server waits up to five minutes for roots with another index. Nil for an answer at once.
    func roots(after index: UInt64?) async throws(ClusterError) -> MeshRoots
}

extension ClusterError {
    public init(mesh kind: FailureKind, text: String) {
        self = kind == .tooMany ? .overloaded(leaderOnly: false) : .refused(kind, text)
    }
}

/// The questions of a client agent, as the requests that released servers expect.
public struct ForwardedMeshQuestions: MeshQuestions {
    /// Sends a request to a server, together with this node's name.
    public typealias Ask = @Sendable (PeerHTTPRequest, Nanoseconds) async throws(ClusterError) -> PeerHTTPResponse

    /// The parameter which says that the request's token entitles the node to a leaf, even without a registration.
    public static let byToken = "by-token"

    private static let timeout = Nanoseconds.seconds(10)
    private let ask: Ask

    public init(_ ask: @escaping Ask) { self.ask = ask }

    public func sign(_ wanted: MeshSignRequest, token: String?) async throws(ClusterError) -> MeshSignAnswer {
        let target = NodePath.meshSigning.description + (token == nil ? "" : "?\(Self.byToken)")
        return try await self.answer(PeerHTTPRequest("PUT", target, token: token ?? "", body: MeshWire.encode(wanted)))
    }

    public func certificate(_ wanted: GatewayCertificateRequest) async throws(ClusterError) -> GatewayCertificate {
        try await self.answer(
            PeerHTTPRequest("PUT", NodePath.gatewayCertificate.description, body: MeshWire.encode(wanted)))
    }

    public func roots(after index: UInt64?) async throws(ClusterError) -> MeshRoots {
        let target = NodePath.meshRoots.description + (index.map { "?index=\($0)&wait=300s" } ?? "")
        return try await self.answer(PeerHTTPRequest("GET", target), timeout: .seconds(340))
    }

    private func answer<Value: Decodable>(
        _ request: PeerHTTPRequest, timeout: Nanoseconds = ForwardedMeshQuestions.timeout
    ) async throws(ClusterError) -> Value {
        let response = try await self.ask(request, timeout)
        guard response.status == 200 else {
            throw ClusterError(
                mesh: FailureKind(status: response.status), text: String(decoding: response.body, as: UTF8.self))
        }
        guard let value = MeshWire.decode(Value.self, response.body) else {
            throw .refused(.failed, "the server's response can't be read")
        }
        return value
    }
}
