import Certificates
import ClusterAPI
import Protocol
import Registry
import Units

/// A server for tests. A fake implements `identity`, `propose`, `view`, `currentView` and `waitForChange`, and whatever else its
/// tests look at. The rest comes from here: the fast paths run in tasks, and there are no other servers and no journal.
public protocol FakeServer: FakeNode, ServerAPI {}

private let sharedSecrets = TokenSecrets(Sealer(.generate()))

extension FakeServer {
    /// Ignores the number. A fake whose tests repeat requests needs its own.
    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult {
        try await self.propose(command, identity: identity, timeout: timeout)
    }

    /// Ignores the author, because no other writes are under way.
    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor?,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void
    ) {
        inTask(completion) { () async throws(ClusterError) in
            guard let number else { return try await self.propose(command, identity: identity, timeout: timeout) }
            return try await self.propose(command, identity: identity, timeout: timeout, number: number)
        }
    }

    public func view(
        _ consistency: Consistency, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void
    ) {
        inTask(completion) { () async throws(ClusterError) in try await self.view(consistency, timeout: timeout) }
    }

    public var outputs: OutputStore? { nil }

    public func askOthers(_ request: PeerHTTPRequest, timeout: Nanoseconds) async -> [OtherServer] { [] }
    public func figures() async -> ServerFigures? { nil }
    public func ask(
        _ http: PeerHTTPRequest, ofServerAt address: String, timeout: Nanoseconds
    ) async -> PeerHTTPResponse? { nil }

    public func journal(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow] {
        throw .refused(.failed, "this process keeps no journal")
    }

    public var tokenSecrets: TokenSecrets { sharedSecrets }

    public func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<Void, ClusterError>) -> Void
    ) -> @Sendable () -> Void {
        let task = inTask(completion) { () async throws(ClusterError) in
            try await self.waitForChange(of: watches, after: index, timeout: timeout)
        }
        return { task.cancel() }
    }

    public func renewSession(_ id: String) async throws(ClusterError) -> Bool { throw .noLeader }
    public func leaderAddress() async -> String { "" }
    public func peerAddresses() async -> [String] { [] }
    public func raftStatus() async throws(ClusterError) -> PeerRaftStatus { throw .noLeader }
    /// A state with documents passes the gate for the base level, and keeps its own level.
    public func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError) {
        guard request.kind == .raiseFeatureLevel, self.currentView?.registry.hasDocuments == true else {
            throw .noLeader
        }
    }
}
