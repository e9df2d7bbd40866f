import Certificates
import Logging
import NodeParts
import Synchronization
import Transport
import Units

/// Decides when an agent renews its certificate because the cluster's key is being replaced.
struct WantedTrust {
    /// The `NodeCredentials.trustStep` that the server has named with the last lease.
    var step: UInt64 = 0
    /// True from the start until the first renewal.
    var doubtsFiles: Bool
    private var last: (step: UInt64, time: Instant)?

    init(doubtsFiles: Bool = false) { self.doubtsFiles = doubtsFiles }

    mutating func attemptIsDue(_ credentials: NodeCredentials, at now: Instant) -> Bool {
        guard self.step > credentials.trustStep || self.doubtsFiles else { return false }
        if let last, last.step == self.step, now.since(last.time) < .seconds(5) { return false }
        self.last = (self.step, now)
        return true
    }
}

extension AgentLink {
    /// This stream has an element after each change of `credentials`. Only one task may read it.
    public var credentialChanges: AsyncStream<Void> { self.credentialNotices.stream }

    /// Joins again if the cluster's key was replaced without this agent. The agent keeps its id, its key and its services.
    /// The failed connections say in the log what the operator must do. Runs until cancelled.
    func joinAfterNewKeys(_ connections: Connections) async {
        var told: String = ""
        for await _ in connections.security.newerAuthorities where self.serverInUse.isEmpty {
            await self.attemptJoin(connections, "with the cluster's new key", &told)
            try? await Task.sleep(nanoseconds: 2_000_000_000)
        }
    }

    /// Joins again while the certificate has expired by this clock, unless a later one is stored. Runs until cancelled.
    func joinAfterExpiry(_ connections: Connections) async {
        var told: String = ""
        while (try? await Task.sleep(nanoseconds: 10_000_000_000)) != nil {
            guard connections.security.credentials.hasEnded(at: .now()), self.serverInUse.isEmpty else { continue }
            let directory: String = self.settings.dataDirectory
            if let stored = try? await self.files?.run({ try NodeCredentials.load(from: directory) }),
                !stored.hasEnded(at: .now()), (try? self.use(stored)) != nil
            {
                self.logger.notice("the clock has jumped ahead: this agent uses its stored certificate again")
                continue
            }
            await self.attemptJoin(connections, "after the end of the certificate", &told)
        }
    }

    /// - Parameter told: the last failure, which is not logged again.
    private func attemptJoin(_ connections: Connections, _ occasion: String, _ told: inout String) async {
        do {
            try await self.joinAgain(connections.security.credentials)
            self.logger.notice(
                "joined the cluster \(occasion)", metadata: ["key": "\(connections.security.credentials.keyNumber)"])
            told = ""
        } catch {
            if told != "\(error)", !Task.isCancelled {
                self.logger.warning("can't join \(occasion) yet", metadata: ["reason": "\(error)"])
            }
            told = "\(error)"
        }
    }

    /// The settings, with the join token that the file has now.
    func latestSettings() async throws -> AgentLinkSettings {
        var settings: AgentLinkSettings = self.settings
        guard let read = settings.readJoinToken, let files = self.files else { return settings }
        // A tool that replaces the file may leave it missing or empty for a moment.
        if let text = try await files.run(read), !text.isEmpty { settings.joinToken = text }
        return settings
    }

    private func joinAgain(_ present: NodeCredentials) async throws {
        let settings: AgentLinkSettings = try await self.latestSettings()
        guard settings.joinToken != nil || settings.introduction != nil else {
            throw TransportError.joinRefused(
                settings.joinTokenFile.map { "join_token_file \(Secret.shown(path: $0)) does not exist" }
                    ?? "there is no join token: set join_token_file, and restart this agent")
        }
        let places = await ResolvedAddresses.of(self.state.withLock { $0.core.candidates.addresses })
        let joined = try await JoinClient.join(
            places.found, proof: try await settings.proof(), name: settings.nodeName, nodeID: self.nodeID,
            key: self.key,
            wishes: settings.servedNames, former: present.certificateDER, isDrill: self.settings.isDrill,
            group: self.group,
            settings: settings.transport, logger: self.logger)
        // An old token may still lie in the file, and whoever has the old key can pose as a server for it.
        guard
            present.isSucceeded(by: joined.credentials)
                || present.hasEnded(at: .now()) && present.authorities[0] == joined.credentials.authorities[0]
        else {
            throw TransportError.joinRefused("the join token was made with a key that was replaced")
        }
        try await self.files?.run { [directory = settings.dataDirectory] in try joined.credentials.save(in: directory) }
        try self.use(joined.credentials)
        self.learn(joined.serverAddresses)
    }
}
