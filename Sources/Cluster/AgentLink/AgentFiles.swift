import Certificates
import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import RaftRecovery
import Storage
import Transport
import Units

/// Keeps the lock on the data directory as long as this value exists.
/// Unchecked: the lock is only released, never used.
struct HeldLock: @unchecked Sendable {
    let lock: any FileLock
}

/// An agent's identity from its data directory. Reading it blocks.
struct AgentFiles: Sendable {
    var lock: HeldLock?
    var key: NodeKey
    var nodeID: NodeID
    var credentials: NodeCredentials?
    /// The servers' addresses that the cluster last reported.
    var servers: [String]
    /// The newest generation that this agent has heard of.
    var generation: Generation?
    /// The servers that the cluster has last named as shut out.
    var shutOut: [NodeID] = []
    /// The certificate on the disk, also if the agent must join again.
    var formerCertificate: [UInt8] = []

    static func open(_ settings: AgentLinkSettings, _ logger: Logger) throws(StartError) -> AgentFiles {
        guard NodeIdentity.isValid(name: settings.nodeName) else {
            throw .setting("node name '\(settings.nodeName)' is not allowed: 1 to 128 of A-Z a-z 0-9 . _ -")
        }
        let files = PosixFileSystem()
        let directory = settings.dataDirectory
        let lock: HeldLock
        do throws(StorageError) {
            try files.createDirectory(directory)
            lock = HeldLock(lock: try files.lock("\(directory)/lock"))
        } catch {
            throw StartError(error, directory: directory)
        }
        do {
            let token = try settings.joinToken.flatMap { try Self.read($0) }
            var credentials: NodeCredentials? = try Self.credentials(settings, logger)
            let former: [UInt8] = credentials?.certificateDER ?? []
            try Self.giveUpIDWithoutKey(in: directory, logger)
            let key = try NodeKey.loadOrCreate(in: directory)
            let heard: (generation: Generation?, damage: String?)? = try credentials.map {
                try GenerationFiles(in: directory).readNewest(of: $0.identity.clusterID)
            }
            if let damage = heard?.damage { logger.warning("\(damage)") }
            if let found = credentials {
                if let token, token.clusterID != found.identity.clusterID {
                    throw StartError.otherCluster(directory: found.identity.clusterID, key: token.clusterID)
                }
                if let trusted = settings.trustedCluster(), trusted != found.identity.clusterID {
                    throw StartError.setting(
                        "the data directory belongs to cluster \(found.identity.clusterID), but ca_file has the CA of cluster "
                            + "\(trusted): to join that one, empty \(directory); otherwise use the correct ca.pem")
                }
                // If the node has a new name or was away too long, the token admits it again. Without a token the certificate
                // stays, because this clock may be wrong.
                let canJoin: Bool = token != nil || settings.introduction != nil
                if found.identity.name != settings.nodeName || found.identity.role != .agent
                    || canJoin && found.hasEnded(at: .now())
                {
                    credentials = nil
                }
            }
            var nodeID: NodeID = try Self.nodeID(in: directory, certified: credentials?.identity.nodeID, logger)
            if credentials == nil, let text = settings.joinToken {
                _ = try JoinToken.parse(secret: text, expecting: .agent)
            }
            if credentials == nil, settings.introduction != nil, nodeID != key.nodeID {
                nodeID = key.nodeID
                try Self.replace("\(directory)/node-id", by: "\(nodeID.uuid)\n", files)
                try files.syncDirectory(directory)
            }
            // An agent with a certificate and without this file counts as one that an older version has joined.
            let mode = "\(directory)/\(AccessMode.fileName)"
            if credentials == nil, try files.size(mode) == nil {
                try SecretFile.write(Array("\(AccessMode.unknown)\n".utf8), to: mode)
            }
            let known: (addresses: [String], shutOut: [NodeID]) = Self.servers(in: directory, files)
            return AgentFiles(
                lock: lock, key: key, nodeID: nodeID, credentials: credentials, servers: known.addresses,
                generation: heard?.generation, shutOut: known.shutOut, formerCertificate: former)
        } catch let error as StartError {
            throw error
        } catch let error as StorageError {
            throw StartError(error, directory: directory)
        } catch {
            throw .key("\(error)")
        }
    }

    /// Nil if the agent must join, also because its files are damaged.
    private static func credentials(_ settings: AgentLinkSettings, _ logger: Logger) throws
        -> NodeCredentials?
    {
        let directory: String = settings.dataDirectory
        let keyDamage: CertificatesError? = try NodeKey.setAsideIfDamaged(in: directory)
        let found: (credentials: NodeCredentials?, damage: String?) = try NodeCredentials.loadUnlessDamaged(
            from: directory)
        guard let damage = keyDamage?.description ?? found.damage else { return found.credentials }
        let token: JoinToken? = try settings.joinToken.flatMap { try Self.read($0) }
        guard token != nil || settings.introduction != nil else {
            throw StartError.key(
                "\(damage). This agent must join again, and keeps its services. Make a token on another node, and put it into "
                    + "the join_token_file of this one:\n  serai cluster token -role agent")
        }
        try SecretFile.setAside("\(directory)/\(NodeCredentials.certificateFileName)")
        logger.warning("\(damage): this agent joins again, and keeps its services")
        return nil
    }

    /// The servers give an id to no other key. This runs before a new key is made, so that a crash can't bring the two together.
    private static func giveUpIDWithoutKey(in directory: String, _ logger: Logger) throws {
        let (path, files): (String, PosixFileSystem) = ("\(directory)/node-id", PosixFileSystem())
        guard try files.size("\(directory)/\(NodeKey.fileName)") == nil, try files.size(path) != nil else { return }
        try SecretFile.setAside(path)
        try files.syncDirectory(directory)
        logger.warning(
            "\(path) is of no use without its \(NodeKey.fileName): this agent joins with a new id, and gets its name when that is free"
        )
    }

    /// Nil for an expired token. That matters only if the node still has to join.
    private static func read(_ text: Secret) throws(CertificatesError) -> JoinToken? {
        do throws(CertificatesError) {
            return try JoinToken.parse(secret: text, expecting: .agent)
        } catch .tokenExpired {
            return nil
        }
    }

    private static let serversFile = "servers"

    /// Empty when the file is missing or unreadable, because the next server tells it all again.
    private static func servers(
        in directory: String, _ files: PosixFileSystem
    ) -> (addresses: [String], shutOut: [NodeID]) {
        let bytes: [UInt8] = (try? files.read("\(directory)/\(Self.serversFile)", at: 0, count: 16_384)) ?? []
        let lines = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        return (lines.filter { (try? PeerAddress($0)) != nil }, lines.compactMap { NodeID(uuid: $0) })
    }

    static func save(servers: [String], shutOut: [NodeID], in directory: String) throws(StorageError) {
        let text: String = (servers + shutOut.map(\.uuid)).joined(separator: "\n") + "\n"
        try self.replace("\(directory)/\(self.serversFile)", by: text, PosixFileSystem())
        try PosixFileSystem().syncDirectory(directory)
    }

    private static func replace(_ path: String, by text: String, _ files: PosixFileSystem) throws(StorageError) {
        if try files.size("\(path).new") != nil { try files.remove("\(path).new") }
        try files.write("\(path).new", at: 0, Array(text.utf8))
        try files.sync("\(path).new")
        try files.rename("\(path).new", to: path)
    }

    /// - Parameter certified: the id in the node's certificate. Its signature makes it the better source.
    private static func nodeID(in directory: String, certified: NodeID?, _ logger: Logger) throws -> NodeID {
        let (path, files): (String, PosixFileSystem) = ("\(directory)/node-id", PosixFileSystem())
        let bytes: [UInt8] = try files.size(path) == nil ? [] : files.read(path, at: 0, count: 64)
        let stored: NodeID? = NodeID(uuid: String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace })
        if let stored, certified == nil || certified == stored {
            // An interrupted start may have renamed the file without making that durable.
            try files.sync(path)
            try files.syncDirectory(directory)
            return stored
        }
        guard certified != nil || bytes.isEmpty else {
            throw StartError.storage(
                "\(path) does not hold a node's id. Move it aside, and this agent joins as a new node:\n  \(Words.setAside([path]))"
            )
        }
        if certified != nil { logger.warning("\(path) was missing or damaged: it has the certificate's id again") }
        let id: NodeID = certified ?? NodeID(random: .random(in: .min ... .max))
        try self.replace(path, by: "\(id.uuid)\n", files)
        try files.syncDirectory(directory)
        return id
    }
}
