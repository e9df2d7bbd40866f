import Units

extension Backoff {
    /// With jitter from the system's random numbers.
    public func pause(after failures: Int) -> Nanoseconds { self.pause(after: failures) { .random(in: 0...$0) } }

    /// - Throws: if the task is cancelled.
    public func sleep(after failures: Int) async throws {
        try await Task.sleep(nanoseconds: self.pause(after: failures).rawValue)
    }
}
