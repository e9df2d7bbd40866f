import Admission
import Certificates
import ClusterAPI
import KeyRotation
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Synchronization
import Transport
import Units

// The cluster's key on this server, and the certificate that the server makes from it.
extension Server: KeyRotationPorts, KeyAPI {
    /// The cluster's CA. It changes when the cluster's key is replaced, so don't keep it.
    public var authority: CertificateAuthority { self.presentAuthority.withLock { $0 } }
    var keyRotation: KeyRotation { KeyRotation(self, logger: self.logger) }
    public var leaderID: NodeID? { self.leader?.member.id }

    /// This stream has an element after each change of `credentials`. Only one task may read it.
    public var credentialChanges: AsyncStream<Void> { self.credentialNotices.stream }

    public func keyStatus(after order: PeerKeyOrder) async throws(ClusterError) -> KeyStatus {
        // Each member gets the new key, and a server that is shut out stays one until the leader can remove it.
        if order.number > 0 {
            let ledger = Ledger(try await self.view(.default, timeout: Attempts.holdTime).registry)
            if let stolen = ledger.shutOuts.first(where: { self.currentConfiguration.contains($0.nodeID) }) {
                throw .refused(
                    .conflict,
                    "the server \(stolen.node) is shut out, but still a member, so it would get the new key: "
                        + "wait until serai operator raft list-peers no longer shows it. The leader's log says why it stays"
                )
            }
        }
        return try await self.keyRotation.status(after: order)
    }

    public var keyServers: [KeyServer] {
        let configuration = self.standing.configuration
        return configuration.allMembers.map { member in
            KeyServer(id: member.id, name: member.name, isVoter: configuration.voters.contains { $0.id == member.id })
        }
    }

    public var keyConnections: [PeerKeyConnection] {
        (self.life.withLock { $0.listener }?.peers ?? []).map { peer in
            var connection = PeerKeyConnection()
            (connection.name, connection.ofServer) = (peer.remote.identity.name, peer.remote.identity.role == .server)
            connection.featureLevel = peer.remote.featureLevel
            (connection.peerKey, connection.ownKey) = (peer.peerKey, peer.ownKey)
            return connection
        }
    }

    public func ask(_ keys: PeerKeyRequest, of server: NodeID, timeout: Nanoseconds) async -> PeerResponse? {
        guard let address = self.address(of: server) else { return nil }
        var request = PeerRequest()
        request.keys = keys
        return try? await self.pool.call(request, to: address, timeout: timeout)
    }

    public func adopt(_ offered: ClusterSecret) async throws {
        try await self.files.run {
            let before = self.authority.secret
            let secret = before.merged(with: offered)
            if secret == before { return }
            let authority = try CertificateAuthority(secret)
            // A start must be able to use the stored key.
            _ = try authority.issue(self.security.credentials.identity, key: self.security.credentials.key)
            try secret.save(to: "\(self.settings.dataDirectory)/\(ClusterSecret.fileName)")
            self.sealer.use(secret)
            try self.certify(with: authority, now: .now())
            self.presentAuthority.withLock { $0 = authority }
            guard secret.step != before.step || secret.number != before.number else { return }
            self.logger.notice(
                secret.step == nil
                    ? "the cluster's key was replaced: save the new cluster.key, and make new join tokens"
                    : "the cluster's key is being replaced",
                metadata: ["key": "\(secret.finalNumber)", "step": "\(secret.step.map { "\($0)" } ?? "done")"])
        }
    }

    /// Signs a new certificate for this server and uses it. Call this on the thread `files`.
    func certify(with authority: CertificateAuthority, now: UnixSeconds) throws {
        let present = self.security.credentials
        let (credentials, unsaved) = try ServerFiles.certify(
            present.identity, by: authority, key: present.key, keyNumber: present.keyNumber, self.settings, now: now)
        try self.security.update(credentials)
        self.credentialNotices.continuation.yield()
        guard let unsaved else { return }
        self.logger.warning("the certificate could not be saved, but it is in use", metadata: ["error": "\(unsaved)"])
    }
}

extension ServerFiles {
    /// The stored secret, or that of the join token if the cluster's key was replaced while this server was away.
    /// - Parameter id: this server's, if it is the only one since a recovery.
    static func newest(
        _ stored: ClusterSecret, _ settings: ServerSettings, recoveredAs id: NodeID?
    ) throws(StartError) -> ClusterSecret {
        guard
            let offered = settings.joinToken.flatMap({ try? JoinToken.parse(secret: $0, expecting: .server) })?
                .clusterSecret,
            offered.number > stored.number
        else { return stored }
        if let id, offered.clusterID == stored.clusterID {
            let directory: String = settings.dataDirectory
            throw .key(
                "this server was recovered, but other servers have replaced the key without it. With that key it would stop them, "
                    + "and their writes would be lost. If you want that, copy their cluster.key into \(directory). To keep their "
                    + "writes, give up the recovery, and start again:\n  \(Self.putLogAside(of: id, in: directory)) && "
                    + Shell.line("rm -f \(path: "\(directory)/\(GenerationFiles.File.newest.rawValue)")"))
        }
        let secret = stored.merged(with: offered)
        do throws(CertificatesError) {
            try secret.save(to: "\(settings.dataDirectory)/\(ClusterSecret.fileName)")
        } catch {
            throw .key("\(error)")
        }
        return secret
    }

    /// An older key would not open the stored secrets, and the server would then replace the mesh's CA.
    static func refuseRetired(_ secret: ClusterSecret, from source: String, _ settings: ServerSettings)
        throws(StartError)
    {
        guard NodeCredentials.areNewer(in: settings.dataDirectory, than: secret) else { return }
        throw .key(
            "\(source) has a key of the cluster that was replaced. Put the newest cluster.key into \(settings.dataDirectory), from "
                + "another server or from your safe copy. Or make a token on another server, and put it into the join_token_file of "
                + "this one:\n  serai cluster token -role server")
    }

    /// A server signs its own certificate, because it has the secret. With a new secret it also makes a new key for itself:
    /// whoever has copied `cluster.key` from its disk has `node-key.pem`, too, and certificates are public.
    ///
    /// - Parameter keyNumber: of the secret behind the last certificate for `key`; 0 if there is none.
    /// - Returns: also why the files could not be written. The server works without them, even with a full disk.
    static func certify(
        _ identity: NodeIdentity, by authority: CertificateAuthority, key: NodeKey, keyNumber: UInt32,
        _ settings: ServerSettings, now: UnixSeconds = .now()
    ) throws(CertificatesError) -> (credentials: NodeCredentials, unsaved: CertificatesError?) {
        let directory = settings.dataDirectory
        let needsKey = authority.secret.number > max(1, keyNumber)
        let names = ServedNames(of: identity, datacenter: settings.datacenter, wishes: settings.servedNames)
        let credentials = try authority.issue(identity, key: needsKey ? .generate() : key, names: names, now: now)
        // The node's key seals this file.
        let mesh = needsKey ? try? MeshFile(in: directory).read() : nil
        do throws(CertificatesError) {
            try credentials.save(in: directory)
            if let mesh { try MeshFile(in: directory).write(mesh) }
            return (credentials, nil)
        } catch {
            return (credentials, error)
        }
    }
}
