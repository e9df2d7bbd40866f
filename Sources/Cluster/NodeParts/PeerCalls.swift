import Protocol
import Raft
import Transport
import Units

extension PeerPool {
    /// Sends a request over the connection to `address`, which is created if necessary.
    public func call(
        _ request: PeerRequest, to address: String, timeout: Nanoseconds
    ) async throws(TransportError) -> PeerResponse {
        try await self.connection(to: address, for: request.traffic).call(
            request, timeout: .nanoseconds(Int64(clamping: timeout.rawValue)))
    }

    /// Like `call`, but fails with `.overloaded` if the time ran out while other responses kept arriving. The request was
    /// sent then, so it must be safe to repeat.
    public func callNotingLoad(
        _ request: PeerRequest, to address: String, timeout: Nanoseconds
    ) async throws(TransportError) -> PeerResponse {
        let connection: PeerConnection = try self.connection(to: address)
        let before: Int = connection.receivedBytes
        do throws(TransportError) {
            return try await connection.call(request, timeout: .nanoseconds(Int64(clamping: timeout.rawValue)))
        } catch {
            // Keep-alives and the greeting are far smaller.
            guard case .timedOut = error, connection.receivedBytes - before >= 16 << 10 else { throw error }
            throw .overloaded("the response waits behind others")
        }
    }

    /// Like `call`, but returns nil for every error, including an answer that reports one.
    public func ask(_ request: PeerRequest, of address: String, timeout: Nanoseconds) async -> PeerResponse? {
        guard let response = try? await self.call(request, to: address, timeout: timeout), response.error.isEmpty else {
            return nil
        }
        return response
    }
}
