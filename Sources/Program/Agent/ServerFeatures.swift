import AccessPolicy
import AgentConfig
import Backups
import Calls
import ClusterAPI
import Diagnosis
import Federation
import IdentityProviders
import MeshPolicy
import OperatorRoutes
import Peering
import Server

/// The features that only a server has. A client agent forwards the requests for these.
struct ServerFeatures: Sendable {
    let server: Server
    let backups: BackupScheduler
    let eraser: Eraser
    let snapshots: any SnapshotAPI
    let debug: any DebugAPI
    let entries: BootstrapEntries
    let identities: any IdentityProviders
    let links: DatacenterLinks
    let peerings: Peerings
    let calls: CallKeeper

    init(_ server: Server, _ node: NodeContext, fallback: Intention.Action) {
        self.server = server
        self.calls = CallKeeper(
            server, clusterID: server.clusterID, fallback: fallback,
            term: { server.isLeader ? server.leaderInTerm?.term : nil },
            isServer: { name in server.raftServerStatus.members.contains { $0.name == name } }, logger: node.logger)
        let files: FarViewFiles = .init(
            in: node.configuration.dataDirectory, sealer: server.nodeSealer, logger: node.logger)
        self.links = DatacenterLinks(
            server, access: AccessMode(node.configuration.access), files: files, logger: node.logger)
        self.peerings = Peerings(
            server, directory: node.configuration.dataDirectory, isEnabled: node.configuration.allowsPeering,
            logger: node.logger)
        self.backups = ServerBackups.scheduler(server, node.configuration, node.logger)
        self.eraser = Eraser(server, in: node.configuration.dataDirectory, logger: node.logger)
        self.snapshots = ServerSnapshots(
            server: server, scheduler: self.backups,
            formerStates: FormerStates(server, in: node.configuration.dataDirectory),
            eraser: self.eraser, calls: self.calls, logger: node.logger)
        self.debug = ServerDebug(server: server)
        self.entries = BootstrapEntries(server: server, logger: node.logger)
        self.identities = IdentityVerifier(sealer: server.sealer, logger: node.logger)
    }
}
