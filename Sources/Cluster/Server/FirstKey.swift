import Admission
import Certificates
import NodeParts
import Storage
import Units

/// What a server takes from its join token while its log is empty. All calls block.
enum FirstKey {
    /// The path of the file that has the terms of the token until the cluster has recorded them. The key outlasts the
    /// token's file, and deleting that file must not turn a revoked token into none.
    private static func termsPath(_ directory: String) -> String { "\(directory)/join-terms.json" }

    /// Nil without a token, and for one that is faulty or has expired.
    static func token(_ settings: ServerSettings) -> JoinToken? {
        settings.joinToken.flatMap { try? JoinToken.parse(secret: $0, expecting: .server) }
    }

    /// Frees the data directory from a cluster that this server has never been a member of. Nothing is deleted: the key may be
    /// the only copy.
    /// - Parameter cluster: the one that the log was made for.
    /// - Returns: a warning for the log if the log was moved. The caller must then open it again.
    static func dropOtherCluster(
        _ cluster: String?, key: ClusterSecret?, _ settings: ServerSettings
    ) throws(StorageError) -> String? {
        guard let wanted = Self.token(settings)?.clusterID ?? key?.clusterID,
            let other = [key?.clusterID, cluster].compactMap({ $0 }).first(where: { $0 != wanted })
        else { return nil }
        let (files, directory) = (PosixFileSystem(), settings.dataDirectory)
        let log = ServerFiles.logDirectory(directory)
        let aside = "\(log).unused-\(NodeID(random: .random(in: .min ... .max)))"
        try Self.forgetTerms(in: directory)
        try files.rename(log, to: aside)
        if let key, key.clusterID != wanted {
            try files.rename("\(directory)/\(ClusterSecret.fileName)", to: "\(aside)/\(ClusterSecret.fileName)")
            try files.syncDirectory(aside)
        }
        try files.syncDirectory(directory)
        return "this server had the key of cluster \(other), but no data, so it now joins cluster \(wanted). "
            + "Delete \(aside) unless you need the old key"
    }

    /// Refuses a token for another name, and stores the terms of any other. Call it before the token's key is stored.
    static func keepTerms(_ settings: ServerSettings) throws(StartError) {
        // A member that has put its log aside joins again by its key. Its first token may be spent or revoked by now.
        let names = (try? PosixFileSystem().list(settings.dataDirectory)) ?? []
        if names.contains(ClusterSecret.fileName), names.contains(where: { $0.hasPrefix("raft.left-") }),
            Self.terms(in: settings.dataDirectory) == nil
        {
            return
        }
        guard let terms = Self.token(settings).map(JoinTerms.init) ?? Self.terms(in: settings.dataDirectory) else {
            return
        }
        if let text = terms.refusal(ofName: settings.nodeName) { throw .key(text) }
        if terms == Self.terms(in: settings.dataDirectory) { return }
        do throws(CertificatesError) {
            try SecretFile.write(terms.bytes, to: Self.termsPath(settings.dataDirectory))
        } catch {
            throw .key("\(error)")
        }
    }

    static func terms(in directory: String) -> JoinTerms? {
        (try? PosixFileSystem().read(Self.termsPath(directory), at: 0, count: 4096)).flatMap(JoinTerms.init(bytes:))
    }

    static func forgetTerms(in directory: String) throws(StorageError) {
        let files = PosixFileSystem()
        if try files.size(Self.termsPath(directory)) != nil { try files.remove(Self.termsPath(directory)) }
    }
}
