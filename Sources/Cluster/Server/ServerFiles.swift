import Admission
import Certificates
import Diagnosis
import Logging
import NodeParts
import Raft
import RaftRecovery
import Registry
import Storage
import Transport
import Units

/// Carries the log from the thread that opens it to the storage thread.
/// Unchecked: only one thread uses it at a time. The opening thread uses it before `take`, and no thread afterwards.
final class OpenedLog: @unchecked Sendable {
    private let directory: String
    private let settings: StorageSettings
    let snapshots: SnapshotStore
    private var storage: LogStorage?
    /// The storage owns the lock, also after `take`.
    private weak var lock: (any FileLock)?
    private(set) var recovery: Recovery

    init(directory: String, settings: StorageSettings) throws(StorageError) {
        let storage = try LogStorage(directory: directory, settings: settings)
        let snapshots = try SnapshotStore(directory: "\(directory)/snapshots")
        self.recovery = try storage.recover(snapshots: snapshots)
        self.directory = directory
        self.settings = settings
        self.snapshots = snapshots
        self.storage = storage
        self.lock = storage.lock
    }

    /// Uses the storage on the calling thread.
    func use<Value>(_ body: (LogStorage) throws(StorageError) -> Value) throws(StorageError) -> Value {
        guard let storage else { throw .invalid("the log was handed over") }
        return try body(storage)
    }

    /// Reads everything from disk again, because that is what a restart would find. The directory stays locked meanwhile.
    /// - Parameter end: ends the thread that has taken the storage.
    func reopen(after end: () -> Void = {}) throws(StorageError) {
        let lock: (any FileLock)? = self.lock
        end()
        self.storage = nil
        let storage = try LogStorage(directory: self.directory, settings: self.settings, lock: lock)
        self.lock = storage.lock
        self.recovery = try storage.recover(snapshots: self.snapshots)
        self.storage = storage
    }

    /// Releases the directory if no thread has taken the storage.
    func close() { self.storage = nil }

    /// Hands over the storage. Works only once.
    func take() -> LogStorage? {
        defer { self.storage = nil }
        return self.storage
    }

    /// A server's name in the newest configuration. Nil if it is not in there.
    func name(of id: NodeID) -> String? { self.recovery.restored.newestConfiguration?.member(id)?.name }

    /// True if this server is the only one since a recovery.
    var isRecoveredAlone: Bool {
        let restored: RestoredState = self.recovery.restored
        return restored.newestConfiguration?.allMembers.count == 1
            && restored.lastIndex.rawValue > RecoveryStep.indexGap
    }

    /// True if nothing was ever written: no entry and no snapshot, and nothing was lost.
    var isEmpty: Bool {
        let restored = self.recovery.restored
        return restored.lastIndex == .zero && restored.snapshot == nil && restored.quarantinedUntil == nil
    }
}

/// The contents of a server's data directory. All calls block.
struct ServerFiles: Sendable {
    var log: OpenedLog
    var authority: CertificateAuthority
    var credentials: NodeCredentials
    var nodeID: NodeID
    /// Why the certificate could not be written. Nil if it was.
    var unsaved: CertificatesError?
    /// The generation of the log, and the newest generation that this server has heard of.
    var generations: (own: Generation?, newest: Generation?)
    /// The terms of the join token, until the cluster has recorded them.
    var terms: JoinTerms?
    var unappliedShutOuts: Ledger?

    /// Opens the directory, and creates on a first start what is missing. Takes the lock first, so that a second
    /// process on the directory changes nothing.
    /// It logs each repair at once, because the start may still fail.
    static func open(_ settings: ServerSettings, _ logger: Logger) throws(StartError) -> ServerFiles {
        guard NodeIdentity.isValid(name: settings.nodeName) else {
            throw .setting("node name '\(settings.nodeName)' is not allowed: 1 to 128 of A-Z a-z 0-9 . _ -")
        }
        let (log, warning) = try Self.openLog(settings)
        if let warning { logger.warning("\(warning)") }
        for finding in log.recovery.findings { logger.warning("data directory: \(finding)") }
        if let text = log.recovery.aboutOldLog { logger.notice("\(text)") }
        if log.isEmpty { try FirstKey.keepTerms(settings) }
        let isFirstStart: Bool
        do throws(StorageError) {
            isFirstStart = try log.use { storage throws(StorageError) in storage.identity == nil }
        } catch {
            throw StartError(error, directory: settings.dataDirectory)
        }
        let keyPath: String = "\(settings.dataDirectory)/\(ClusterSecret.fileName)"
        let hasLostKey: Bool = try Self.storedSecret(keyPath) == nil && !isFirstStart
        let secret = try Self.secret(settings, isFirstStart: isFirstStart)
        if hasLostKey { logger.warning("\(keyPath) was missing: this server has taken the key from its join token") }
        let identity = try Self.identity(log, secret, settings)
        if let name = log.name(of: identity), name != settings.nodeName {
            throw .setting(
                "the data directory belongs to the server '\(name)', not to '\(settings.nodeName)': to rename a server, run "
                    + "serai leave under the old name, and start it with an empty data directory")
        }
        let newest: ClusterSecret = try Self.newest(
            secret, settings, recoveredAs: log.isRecoveredAlone ? identity : nil)
        try Self.refuseRetired(newest, from: keyPath, settings)
        var files = try Self.certified(log, newest, identity, settings, logger)
        do throws(StorageError) {
            files.generations = try files.storedGenerations(in: settings.dataDirectory, logger)
        } catch {
            throw .storage("\(error)")
        }
        files.terms = FirstKey.terms(in: settings.dataDirectory)
        // The replica reports a log that can't be read.
        files.unappliedShutOuts = try? log.unappliedShutOuts()
        return files
    }

    /// An empty log of another cluster is replaced: this server once had a wrong join token.
    private static func openLog(_ settings: ServerSettings) throws(StartError) -> (OpenedLog, warning: String?) {
        let directory = Self.logDirectory(settings.dataDirectory)
        do throws(StorageError) {
            let log = try OpenedLog(directory: directory, settings: settings.storage)
            let (step, found) = (RecoveryStep(in: settings.dataDirectory), log.recovery)
            if try log.use({ storage throws(StorageError) in try step.finish(storage, found) }) { try log.reopen() }
            guard log.isEmpty else { return (log, nil) }
            let cluster = try log.use { storage throws(StorageError) in storage.identity?.cluster }
            let key = try? Self.storedSecret("\(settings.dataDirectory)/\(ClusterSecret.fileName)")
            guard let warning = try FirstKey.dropOtherCluster(cluster, key: key, settings) else { return (log, nil) }
            defer { log.close() }
            return (try OpenedLog(directory: directory, settings: settings.storage), warning)
        } catch {
            throw StartError(error, directory: settings.dataDirectory)
        }
    }

    /// A wrong generation would mix two logs. Only the server that has made one knows that its log belongs to it.
    private func storedGenerations(
        in directory: String, _ logger: Logger
    ) throws(StorageError) -> (own: Generation?, newest: Generation?) {
        let stored: GenerationFiles = .init(in: directory)
        let cluster: String = self.credentials.identity.clusterID
        let path: String = "\(directory)/\(GenerationFiles.File.log.rawValue)"
        let (newest, damage): (Generation?, String?) = try stored.readNewest(of: cluster)
        if let damage { logger.warning("\(damage)") }
        let made: Generation? = newest.flatMap {
            $0.survivor.id == self.nodeID && $0.index <= self.log.recovery.restored.lastIndex ? $0 : nil
        }
        do throws(StorageError) {
            let own: Generation? = try stored.read(.log, of: cluster)
            if own != nil || made == nil { return (own, newest) }
        } catch {
            guard case .corrupt = error else { throw error }
        }
        guard let made else {
            throw .corrupt(
                "\(path) is damaged. Each server of the cluster has the same file, so copy it. Or move the log aside, and this "
                    + "server joins as a new one:\n  \(Self.putLogAside(of: self.nodeID, in: directory))"
            )
        }
        try stored.write(made, to: .log)
        logger.warning("\(path) was missing or damaged: this server has written it again")
        return (made, newest)
    }

    /// A line for a shell.
    static func putLogAside(of id: NodeID, in dataDirectory: String) -> String {
        let folder: String = Self.logDirectory(dataDirectory)
        return Shell.line("mv -T \(path: folder) \(path: "\(folder).left-\(id)")")
    }

    static func logDirectory(_ dataDirectory: String) -> String { "\(dataDirectory)/raft" }

    /// The cluster's key: from the directory, or else from the join token. A server that forms a cluster alone creates
    /// a new one.
    private static func secret(_ settings: ServerSettings, isFirstStart: Bool) throws(StartError) -> ClusterSecret {
        let path = "\(settings.dataDirectory)/\(ClusterSecret.fileName)"
        if let secret = try Self.storedSecret(path) {
            // A token that is no longer needed may have expired. But a token of another cluster is an error to report.
            if let text = settings.joinToken, let token = try? JoinToken.parse(secret: text, expecting: .server),
                token.clusterID != secret.clusterID
            {
                throw .otherCluster(directory: secret.clusterID, key: token.clusterID)
            }
            return secret
        }
        if let offered = settings.joinToken.flatMap({ try? JoinToken.parse(secret: $0, expecting: .server) })?
            .clusterSecret
        {
            try Self.refuseRetired(offered, from: "the join token", settings)
        }
        do throws(CertificatesError) {
            if let text = settings.joinToken {
                let token = try JoinToken.parse(secret: text, expecting: .server)
                guard let secret = token.clusterSecret else {
                    throw .malformedToken("it does not contain the secret of the cluster")
                }
                try secret.save(to: path)
                return secret
            }
            if settings.expect == 1, settings.joinNames.isEmpty, isFirstStart {
                let secret = ClusterSecret.generate()
                try secret.save(to: path)
                return secret
            }
        } catch {
            throw .key("\(error)")
        }
        if let file = settings.joinTokenFile {
            throw .key(
                "no cluster key yet, and join_token_file \(file) does not exist (`serai cluster init` creates one)")
        }
        throw .key(
            "no cluster key: a server needs a join token on its first start (join_token_file; `serai cluster init` creates "
                + "one). Only a single server with bootstrap_expect 1 and without retry_join creates its own key.")
    }

    private static func storedSecret(_ path: String) throws(StartError) -> ClusterSecret? {
        do throws(CertificatesError) {
            return try ClusterSecret.load(from: path)
        } catch {
            if case .fileMissing = error { return nil }
            guard case .fileDamaged = error else { throw .key("\(error)") }
            throw .key(
                "\(error). Each server has the same file, and a server's join token has the key, too. Move the file aside. Then "
                    + "copy that of another server, or start with a valid join_token_file:\n  \(Words.setAside([path]))"
            )
        }
    }

    private static func identity(
        _ log: OpenedLog, _ secret: ClusterSecret, _ settings: ServerSettings
    ) throws(StartError) -> NodeID {
        do {
            let known = try log.use { storage throws(StorageError) in storage.identity }
            if let known {
                guard known.cluster == secret.clusterID else {
                    throw StartError.otherCluster(directory: known.cluster, key: secret.clusterID)
                }
                guard let id = NodeID(uuid: known.node) else {
                    throw StartError.storage(
                        "\(settings.dataDirectory): the stored node id '\(known.node)' is malformed")
                }
                return id
            }
            let id = NodeID(random: .random(in: .min ... .max))
            try log.use { storage throws(StorageError) in
                try storage.setIdentity(Identity(node: id.uuid, cluster: secret.clusterID))
            }
            return id
        } catch let error as StorageError {
            throw StartError(error, directory: settings.dataDirectory)
        } catch let error as StartError {
            throw error
        } catch {
            throw .storage("\(error)")
        }
    }

    private static func certified(
        _ log: OpenedLog, _ secret: ClusterSecret, _ id: NodeID, _ settings: ServerSettings, _ logger: Logger
    ) throws(StartError) -> ServerFiles {
        do throws(CertificatesError) {
            let authority = try CertificateAuthority(secret)
            let keyDamage: CertificatesError? = try NodeKey.setAsideIfDamaged(in: settings.dataDirectory)
            let last: (credentials: NodeCredentials?, damage: String?)
            do throws(CertificatesError) {
                last = try NodeCredentials.loadUnlessDamaged(from: settings.dataDirectory)
            } catch {
                last = (nil, "\(error)")
            }
            let key = try NodeKey.loadOrCreate(in: settings.dataDirectory)
            let identity = try NodeIdentity(
                clusterID: secret.clusterID, role: .server, name: settings.nodeName, nodeID: id)
            let (credentials, unsaved) = try Self.certify(
                identity, by: authority, key: key, keyNumber: last.credentials?.keyNumber ?? 0, settings)
            if let damage = keyDamage?.description ?? last.damage {
                logger.warning("\(damage): this server has made itself another certificate")
            }
            return ServerFiles(log: log, authority: authority, credentials: credentials, nodeID: id, unsaved: unsaved)
        } catch {
            throw .key("\(error)")
        }
    }
}
