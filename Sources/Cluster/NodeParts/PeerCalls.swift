import Protocol
import Raft
import Transport
import Units

extension PeerPool {
    /// Sends a request over the connection to `address`, which is created if necessary.
    public func call(
        _ request: PeerRequest, to address: String, timeout: Nanoseconds
    ) async throws(TransportError) -> PeerResponse {
        try await self.connection(to: address).call(
            request, timeout: .nanoseconds(Int64(clamping: timeout.rawValue)))
    }

    /// Like `call`, but returns nil for every error, including an answer that reports one.
    public func ask(_ request: PeerRequest, of address: String, timeout: Nanoseconds) async -> PeerResponse? {
        guard let response = try? await self.call(request, to: address, timeout: timeout), response.error.isEmpty else {
            return nil
        }
        return response
    }
}
