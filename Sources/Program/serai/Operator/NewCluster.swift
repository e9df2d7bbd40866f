import Certificates
import FoundationEssentials
import Raft
import RaftRecovery
import Storage
import Units

/// `raft recover -new-cluster`: turns a stopped server into a cluster with its own id and key.
enum NewCluster {
    /// The order matters if the process crashes in between: without the key, the server refuses to start, and the
    /// command can be run again.
    /// - Returns: the id of the cluster, and the path of the log from before.
    static func make(in directory: String, from chosen: Survivor) throws -> (id: String, copy: String) {
        let copy: String = try LogCopy(in: directory).make()
        let secret = ClusterSecret.generate()
        let path = ServerFolder.log(directory)
        let log = try LogStorage(directory: path)
        let recovery = try log.recover(snapshots: try SnapshotStore(directory: path + "/snapshots"))
        try log.liftQuarantine()
        let id = NodeID(chosen.id)
        let member = Member(
            id: id, name: chosen.name, address: chosen.members.first { $0.id == chosen.id }?.address ?? "")
        let term = max(recovery.restored.hardState.term, log.lastTerm).next
        let alone = Configuration(voters: [member])
        try log.commit([
            PersistBatch(
                id: 0, truncateFrom: nil,
                entries: [Entry(term: term, index: log.lastIndex.next, payload: .configuration(alone))],
                hardState: HardState(term: term, vote: id), commitHint: .zero)
        ])
        try log.setIdentity(Identity(node: id.uuid, cluster: secret.clusterID))
        let keyPath = directory + "/" + ClusterSecret.fileName
        if try PosixFileSystem().size(keyPath) != nil {
            try FileManager.default.moveItem(atPath: keyPath, toPath: "\(keyPath).of-\(chosen.cluster)")
        }
        try secret.save(to: keyPath)
        return (secret.clusterID, copy)
    }
}
