import ClusterAPI
import Protocol
import Units

/// Gives a request the token that may leave this datacenter, and no more time than its agent waits.
public final class FarRequest: HTTPForwarder {
    private static let tokenHeader: String = "X-Consul-Token"
    private static let headers: [String] = [
        FarRequest.tokenHeader, "Accept", "X-Forwarded-For", ForwardedHeader.client, ForwardedHeader.parts,
        ForwardedHeader.translates, ForwardedHeader.farNode, ForwardedHeader.body,
    ]

    private let link: any HTTPForwarder
    private let caller: [PeerHeader]
    private let timeLimit: Nanoseconds?

    /// - Parameter node: the node that the client has asked.
    public init(_ link: any HTTPForwarder, token: String, client: String, node: String, timeLimit: Nanoseconds?) {
        (self.link, self.timeLimit) = (link, timeLimit)
        self.caller = [
            PeerHeader(Self.tokenHeader, token), PeerHeader(ForwardedHeader.client, client),
            PeerHeader(ForwardedHeader.farNode, node),
        ]
    }

    /// The request as the receiving datacenter takes it.
    public static func received(_ sent: PeerHTTPRequest, from origin: String, within milliseconds: UInt32)
        -> PeerHTTPRequest
    {
        var request: PeerHTTPRequest = sent
        // The other headers speak of nodes, histories and audit files that are not this cluster's.
        request.headers.removeAll { !Self.headers.contains($0.name) }
        request.headers.append(PeerHeader(ForwardedHeader.origin, origin))
        if milliseconds > 0 { request.headers.append(PeerHeader(ForwardedHeader.timeLimit, String(milliseconds))) }
        return request
    }

    public func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
    ) async throws(ClusterError) -> PeerHTTPResponse {
        var request: PeerHTTPRequest = request
        // The request for a further part has no header, and is never refused for lack of room.
        if !request.headers.isEmpty {
            request.headers =
                request.headers.filter { old in !self.caller.contains { $0.name == old.name } } + self.caller
        }
        return try await self.link.forward(request, retry: retry, timeout: min(timeout, self.timeLimit ?? timeout))
    }
}
