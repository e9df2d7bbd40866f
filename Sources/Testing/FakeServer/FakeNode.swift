import ClusterAPI
import Protocol
import Registry
import Units

/// A node for tests. It is always in the catalog, has no coordinate, and never sees another history.
public protocol FakeNode: NodeAPI {}

extension FakeNode {
    /// Ignores the token. A fake whose tests look at rights needs its own.
    public func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, timeout: timeout)
    }

    public var coordinate: Coordinate? { nil }
    public var isInCatalog: Bool { true }
    public var newHistory: NewHistory? { nil }
    public func observeHistory(_ observer: @escaping @Sendable () -> Void) {}

    public func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted {
        throw .refused(.invalid, "this node does not accept outputs of checks")
    }
}

/// An agent's link for tests. Its fast path runs in a task.
public protocol FakeForwarder: RequestForwarder {}

extension FakeForwarder {
    public func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<PeerHTTPResponse, ClusterError>) -> Void
    ) {
        inTask(completion) { () async throws(ClusterError) in
            try await self.forward(request, retry: retry, timeout: timeout)
        }
    }
}

/// Callers for tests. No use of a right is recorded, and nobody hears of a change of tokens.
public protocol FakeCallers: CallerDirectory {}

extension FakeCallers {
    public var uses: AccessUses? { nil }

    public func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        await NoAccessControl().nextChange(after: version, timeout: timeout)
    }
}
