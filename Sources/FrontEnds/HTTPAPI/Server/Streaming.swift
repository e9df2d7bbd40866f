import ClusterAPI
import Units

// Helpers for answers that continue until the client disconnects.
extension APIRequest {
    /// Waits for this time. Returns false if the client has disconnected or the process is shutting down.
    public func pause(_ time: Nanoseconds) async -> Bool {
        let sleep: @Sendable () async -> Bool = { (try? await Task.sleep(nanoseconds: time.rawValue)) != nil }
        guard let connection = self.connection else { return await sleep() }
        return await connection.run(sleep) && connection.ending == nil
    }
}
