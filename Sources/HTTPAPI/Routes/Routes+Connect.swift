extension RouteTable {
    /// The routes of the mesh's CA.
    static let authority: [Route] = [
        .get("/v1/connect/ca/roots", of: .status, needs: .free, AuthorityHandlers.roots),
        .get(
            "/v1/connect/ca/configuration", of: .operator, needs: .single(.read, .operator),
            AuthorityHandlers.configuration),
        .put(
            "/v1/connect/ca/configuration", of: .operator, needs: .single(.write, .operator),
            AuthorityHandlers.configure),
        .get("/v1/internal/connect/roots", of: .status, needs: .free, AuthorityHandlers.rootsForAgents),
    ]

    /// The routes with which a service gets information about the mesh from its own agent.
    static let agentConnect: [Route] = [
        .get("/v1/agent/connect/ca/roots", of: .status, needs: .free, AgentConnectHandlers.roots),
        .get("/v1/agent/connect/ca/leaf/*", of: .service, needs: .named(.write, .service), AgentConnectHandlers.leaf),
        .get("/v1/agent/connect/xds", of: .agent, needs: .byContent, AgentConnectHandlers.xds),
        .post("/v1/agent/connect/authorize", of: .service, needs: .byContent, AgentConnectHandlers.authorize),
        .get("/v1/agent/connect/rules/*", of: .service, needs: .named(.write, .service), AgentConnectHandlers.rules),
        .get(
            "/v1/agent/metrics/certificates", of: .agent, needs: .here(.read, .agent), AgentConnectHandlers.certificates
        ),
        // Servers answer this only for their agents, which are identified by their certificates.
        .put("/v1/internal/connect/sign", of: .service, needs: .agents, AuthorityHandlers.sign).openToAgents,
        .put("/v1/internal/connect/certificate", of: .service, needs: .agents, GatewayCertificates.read).openToAgents,
    ]
}
