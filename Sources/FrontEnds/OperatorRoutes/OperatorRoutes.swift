import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import MeshCA

/// The routes with which operators look after the servers and their data.
public struct OperatorRoutes {
    private let health: ServerHealthHandlers
    private let figures: ServersHandlers
    private let snapshots: SnapshotHandlers
    private let debug: DebugHandlers

    public init(
        snapshot: any SnapshotAPI, debug: any DebugAPI,
        host: @escaping @Sendable () async -> JSONValue, authority: @escaping @Sendable () -> MeshAuthorityService?
    ) {
        self.health = ServerHealthHandlers()
        self.figures = ServersHandlers(host: host)
        self.snapshots = SnapshotHandlers(snapshot: snapshot, authority: authority)
        self.debug = DebugHandlers(debug: debug)
    }

    public var all: [Route] {
        [
            self.serverRoutes, AdmissionHandlers.routes, DatacenterHandlers.routes, PeeringHandlers.routes,
            self.dataRoutes,
        ]
        .flatMap { $0 }
    }

    private var serverRoutes: [Route] {
        [
            Route(
                .get, "/v1/operator/raft/configuration", OperatorHandlers.raftConfiguration, of: .operator,
                needs: .single(.read, .operator)),
            Route(
                .delete, "/v1/operator/raft/peer", OperatorHandlers.removePeer, of: .operator,
                selects: ["address", "id"], needs: .single(.write, .operator)),
            Route(
                .post, "/v1/operator/raft/transfer-leader", OperatorHandlers.transferLeader, of: .operator,
                selects: ["id"], needs: .single(.write, .operator)),
            Route(
                .put, "/v1/operator/raft/transfer-leader", OperatorHandlers.transferLeader, of: .operator,
                selects: ["id"], needs: .single(.write, .operator)),
            Route(
                .get, "/v1/operator/autopilot/health", self.health.health, of: .operator,
                needs: .single(.read, .operator)),
            Route(
                .get, "/v1/operator/autopilot/state", self.health.state, of: .operator,
                needs: .single(.read, .operator)),
            Route(
                .get, "/v1/operator/autopilot/configuration", AutopilotHandlers.configuration, of: .operator,
                needs: .single(.read, .operator)),
            Route(
                .put, "/v1/operator/autopilot/configuration", AutopilotHandlers.configure, of: .operator, takes: .cas,
                needs: .single(.write, .operator)),
            Route(
                .put, "/v1/operator/autopilot/voters", AutopilotHandlers.setVoters, of: .operator,
                needs: .single(.write, .operator)),
            Route(
                .get, "/v1/operator/cluster-key", KeyHandlers.status, of: .operator, needs: .single(.read, .operator)),
            Route(
                .put, "/v1/operator/cluster-key", KeyHandlers.replace, of: .operator, needs: .single(.write, .acl),
                retry: .always),
            Route(
                .get, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.read, .keyring)),
            Route(
                .post, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator,
                needs: .single(.write, .keyring)),
            Route(
                .put, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.write, .keyring)
            ),
            Route(
                .delete, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator,
                needs: .single(.write, .keyring)),
            Route(.get, "/v1/operator/servers", self.figures.all, of: .operator, needs: .single(.read, .operator)),
            Route(.get, "/v1/operator/usage", AutopilotHandlers.usage, of: .operator, needs: .single(.read, .operator)),
            Route(
                .get, "/v1/internal/server", self.figures.one, of: .operator, needs: .single(.read, .operator),
                audit: .internalCall),
        ]
    }

    private var dataRoutes: [Route] {
        [
            Route(
                .get, "/v1/operator/journal", JournalHandlers.list, of: .operator,
                selects: ["after", "by", "key", "kind", "limit", "node", "service", "since", "until"],
                needs: .byContent, lists: .journal,
                stream: .journal),
            Route(.get, "/v1/snapshot", self.snapshots.save, of: .operator, needs: .single(.write, .acl)),
            Route(
                .put, "/v1/snapshot", self.snapshots.restore, of: .operator, needs: .single(.write, .acl), body: .stream
            ),
            Route(
                .post, "/v1/snapshot/preview", self.snapshots.preview, of: .operator, needs: .single(.write, .acl),
                body: .stream, audit: .read, retry: .read),
            Route(
                .put, "/v1/operator/accept-empty", SnapshotHandlers.acceptEmpty, of: .operator,
                needs: .single(.write, .acl)),
            Route(
                .get, "/v1/operator/backups", self.snapshots.scheduled, of: .operator, needs: .single(.read, .operator)),
            Route(
                .get, "/v1/internal/debug/log", self.debug.log, of: .operator, needs: .single(.read, .operator),
                answeredBy: .thisNode, audit: .internalCall),
            Route(
                .get, "/v1/internal/debug/snapshot", self.debug.snapshots, of: .operator,
                needs: .single(.read, .operator), answeredBy: .thisNode, audit: .internalCall),
        ]
    }
}

extension ListedRights {
    fileprivate static let journal = ListedRights { JournalHandlers.listed($1) }
}
