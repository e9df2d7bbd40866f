extension AuditTrail {
    /// Writes the line of a request that takes effect only when its answer leaves. With an enforced file, this returns when the
    /// line is on the disk.
    /// - Returns: why the answer may not leave. Nil if it may.
    public func record(beforeAnswering event: AuditEvent) async -> String? {
        guard self.isEnforced else {
            self.write(event)
            return nil
        }
        do throws(AuditFailure) { try self.admit() } catch { return "\(error)" }
        let isWritten = await withCheckedContinuation { continuation in
            self.write(event, isAdmitted: true) { continuation.resume(returning: $0) }
        }
        return isWritten ? nil : "the server's audit file can't be written"
    }
}
