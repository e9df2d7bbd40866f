import Certificates
import Logging
import Synchronization
import Transport
import Units

/// Decides when an agent renews its certificate because the cluster's key is being replaced.
struct WantedTrust {
    /// The `NodeCredentials.trustStep` that the server has named with the last lease.
    var step: UInt64 = 0
    private var last: (step: UInt64, time: Instant)?

    mutating func attemptIsDue(_ credentials: NodeCredentials, at now: Instant) -> Bool {
        guard self.step > credentials.trustStep else { return false }
        if let last, last.step == self.step, now.since(last.time) < .seconds(5) { return false }
        self.last = (self.step, now)
        return true
    }
}

extension AgentLink {
    /// Has an element after each change of `credentials`. Only one task may read it.
    public var credentialChanges: AsyncStream<Void> { self.credentialNotices.stream }

    /// Joins again if the cluster's key was replaced without this agent. The agent keeps its id, its key and its services.
    /// The failed connections say in the log what the operator must do. Runs until cancelled.
    func joinAfterNewKeys(_ wire: Wire) async {
        var told: String = ""
        for await _ in wire.security.newerAuthorities where self.serverInUse.isEmpty {
            do {
                try await self.joinAgain(wire.security.credentials)
                told = ""
            } catch {
                if told != "\(error)", !Task.isCancelled {
                    self.logger.warning("can't join with the cluster's new key yet", metadata: ["reason": "\(error)"])
                }
                told = "\(error)"
            }
            try? await Task.sleep(nanoseconds: 2_000_000_000)
        }
    }

    private func joinAgain(_ present: NodeCredentials) async throws {
        var settings: AgentLinkSettings = self.settings
        if let read = settings.readJoinToken { settings.joinToken = try await self.files?.run(read) ?? nil }
        guard settings.joinToken != nil || settings.introduction != nil else {
            throw TransportError.joinRefused(
                settings.joinTokenFile.map { "join_token_file \($0) does not exist" }
                    ?? "there is no join token: set join_token_file, and restart this agent")
        }
        let places = await ResolvedAddresses.of(self.state.withLock { $0.core.candidates.addresses })
        let joined = try await JoinClient.join(
            places.found, proof: try await settings.proof(), name: settings.nodeName, nodeID: self.nodeID,
            key: self.key,
            wishes: settings.servedNames, group: self.group, settings: settings.transport, logger: self.logger)
        // An old token may still lie in the file, and whoever has the old key can pose as a server for it.
        guard present.isSucceeded(by: joined.credentials) else {
            throw TransportError.joinRefused("the join token was made with a key that was replaced")
        }
        try await self.files?.run { [directory = settings.dataDirectory] in try joined.credentials.save(in: directory) }
        try self.use(joined.credentials)
        self.learn(joined.serverAddresses)
        self.logger.notice("joined the cluster with its new key", metadata: ["key": "\(joined.credentials.keyNumber)"])
    }
}
