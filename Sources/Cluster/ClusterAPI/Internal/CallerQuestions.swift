import AccessPolicy
import Protocol
import Units

/// The requests with which client agents ask servers about tokens, and the servers' answers.
public enum CallerQuestions {
    /// The parameter with the index of a change that the answer must include.
    public static let since = "since"

    /// Asks for the rights of a token.
    /// - Parameter client: the address of the client that has sent the token; "" for this node's own token.
    public static func rights(of secret: String, since index: UInt64, client: String = "") -> PeerHTTPRequest {
        var request = PeerHTTPRequest("GET", "\(NodePath.caller)?\(Self.since)=\(index)", token: secret)
        if !client.isEmpty { request.headers.append(PeerHeader(ForwardedHeader.client, client)) }
        return request
    }

    public static func caller(in answer: PeerHTTPResponse) throws(ClusterError) -> Caller {
        guard answer.status == 200 else {
            throw .refused(FailureKind(status: answer.status), String(decoding: answer.body, as: UTF8.self))
        }
        guard let caller = Caller(wire: [UInt8](answer.body)) else {
            throw .refused(.failed, "the server's response about a token can't be read")
        }
        return caller
    }

    /// The parameter with the index of a change after which all proofs of the question were right.
    public static let rightAt = "right-at"

    /// Asks which of these beliefs about tokens are wrong now. The answer lists them.
    public static func outdated(_ proofs: [TokenProof], since index: UInt64, rightAt: UInt64) -> PeerHTTPRequest {
        PeerHTTPRequest(
            "PUT", "\(NodePath.outdatedTokens)?\(Self.since)=\(index)&\(Self.rightAt)=\(rightAt)",
            body: TokenProof.bytes(proofs))
    }

    /// The parameter which says that only the tokens in the body matter. Each line has an accessor.
    public static let only: String = "only"

    /// Waits for a change of tokens, policies or roles.
    /// - Parameters:
    ///   - index: of the last known change.
    ///   - accessors: nil for all tokens.
    public static func change(after index: UInt64, of accessors: Set<String>? = nil, wait: Nanoseconds)
        -> PeerHTTPRequest
    {
        let target: String = "\(NodePath.accessIndex)?stale&index=\(index)&wait=\(wait.rawValue / 1_000_000)ms"
        guard let accessors else { return PeerHTTPRequest("GET", target) }
        return PeerHTTPRequest(
            "GET", "\(target)&\(Self.only)", body: Array(accessors.sorted().joined(separator: "\n").utf8))
    }

    /// The index of the last change. Nil if the server has not answered the question.
    public static func index(in answer: PeerHTTPResponse) -> UInt64? {
        if answer.status != 200 { return nil }
        return answer.headers.first { $0.name == "X-Consul-Index" }.flatMap { UInt64($0.value) }
    }
}
