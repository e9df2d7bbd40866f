import ACLRoutes
import AccessPolicy
import AgentRoutes
import Doctor
import HTTPAPI
import LocalAgent
import MeshRoutes
import Migration
import OperatorRoutes
import QueryRoutes
import UIRoutes
import UndoRoutes

extension RouteTable {
    /// All routes of a node. Each module gets only the parts that its handlers use.
    public static func complete(
        agent: any LocalAgentAPI, snapshot: any SnapshotAPI, debug: any DebugAPI = NoDebugAPI(),
        process: any ProcessAPI = NoProcessAPI(), identities: any IdentityProviders = NoIdentityProviders(),
        mesh: any MeshAPI = NoMesh(), doctor: any DoctorAPI = NoDoctor(), migration: ServerMigration? = nil
    ) -> RouteTable {
        let operators = OperatorRoutes(
            snapshot: snapshot, debug: debug, host: { await process.host() },
            authority: { mesh.authority })
        let lists: [[Route]] = [
            FrequentRoutes.all,
            QueryRoutes.all,
            ACLRoutes(identities: identities).all,
            AgentRoutes(agent: agent, process: process).all,
            MeshRoutes(agent: agent, mesh: mesh).all,
            operators.all,
            UndoRoutes(snapshot: snapshot).all,
            DoctorRoutes(doctor).all,
            MigrationRoutes(migration).all,
            UIRoutes(mesh: mesh).all,
        ]
        return RouteTable(lists.flatMap { $0 }, pages: UIRoutes.pages)
    }
}
