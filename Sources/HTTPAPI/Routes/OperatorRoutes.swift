import AccessPolicy

/// The routes with which operators look after the servers and their data.
enum OperatorRoutes {
    static let all = servers + data

    private static let servers: [Route] = [
        Route(
            .get, "/v1/operator/raft/configuration", OperatorHandlers.raftConfiguration, of: .operator,
            needs: .single(.read, .operator)),
        Route(
            .delete, "/v1/operator/raft/peer", OperatorHandlers.removePeer, of: .operator,
            needs: .single(.write, .operator)),
        Route(
            .post, "/v1/operator/raft/transfer-leader", OperatorHandlers.transferLeader, of: .operator,
            needs: .single(.write, .operator)),
        Route(
            .put, "/v1/operator/raft/transfer-leader", OperatorHandlers.transferLeader, of: .operator,
            needs: .single(.write, .operator)),
        Route(
            .get, "/v1/operator/autopilot/health", ServerHealthHandlers.health, of: .operator,
            needs: .single(.read, .operator)),
        Route(
            .get, "/v1/operator/autopilot/state", ServerHealthHandlers.state, of: .operator,
            needs: .single(.read, .operator)),
        Route(
            .get, "/v1/operator/autopilot/configuration", AutopilotHandlers.configuration, of: .operator,
            needs: .single(.read, .operator)),
        Route(
            .put, "/v1/operator/autopilot/configuration", AutopilotHandlers.configure, of: .operator,
            needs: .single(.write, .operator)),
        Route(.get, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.read, .keyring)),
        Route(
            .post, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.write, .keyring)),
        Route(.put, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.write, .keyring)),
        Route(
            .delete, "/v1/operator/keyring", AutopilotHandlers.keyring, of: .operator, needs: .single(.write, .keyring)),
        Route(.get, "/v1/operator/servers", ServersHandlers.all, of: .operator, needs: .single(.read, .operator)),
        Route(.get, "/v1/operator/usage", AutopilotHandlers.usage, of: .operator, needs: .single(.read, .operator)),
        Route(
            .get, "/v1/internal/server", ServersHandlers.one, of: .operator, needs: .single(.read, .operator),
            audit: .internalCall),
    ]

    private static let data: [Route] = [
        Route(
            .get, "/v1/operator/journal", JournalHandlers.list, of: .operator, needs: .byContent, lists: .journal,
            stream: .journal),
        Route(.get, "/v1/snapshot", SnapshotHandlers.save, of: .operator, needs: .single(.write, .acl)),
        Route(
            .put, "/v1/snapshot", SnapshotHandlers.restore, of: .operator, needs: .single(.write, .acl), body: .stream),
        Route(
            .get, "/v1/internal/debug/log", DebugHandlers.log, of: .operator, needs: .single(.read, .operator),
            answeredBy: .thisNode, audit: .internalCall),
        Route(
            .get, "/v1/internal/debug/snapshot", DebugHandlers.snapshots, of: .operator,
            needs: .single(.read, .operator), answeredBy: .thisNode, audit: .internalCall),
    ]
}

extension ListedRights {
    fileprivate static let journal = ListedRights { JournalHandlers.listed($1) }
}
