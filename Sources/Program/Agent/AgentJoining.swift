import AccessPolicy
import Admission
import AgentConfig
import Audit
import AutoConfig
import Certificates
import Logging
import NIOPosix
import Protocol
import Raft
import Server
import Transport
import Units

/// Connects both sides of `auto_config` to their node.
enum AgentJoining {
    /// Returns the function that reads a client agent's JWT and CA, anew for each attempt. Nil without `auto_config`.
    static func introduction(
        _ configuration: AgentConfiguration, _ logger: Logger
    ) -> (@Sendable () async throws -> JoinProof)? {
        guard let files = configuration.introduction else { return nil }
        if let name = JoinJWTFiles.variable?.name, files.token != nil || files.tokenFile != nil {
            logger.warning("\(name) is set, so auto_config.intro_token and intro_token_file have no effect")
        }
        return { [datacenter = configuration.datacenter] in
            try await NIOThreadPool.singleton.runIfActive { try files.proof(datacenter: datacenter) }
        }
    }

    /// From now on, the server answers client agents that show a JWT, and all joins get a line in the audit file.
    static func admit(
        at server: Server, _ configuration: AgentConfiguration, identities: any IdentityProviders, audit: AuditTrail?,
        logger: Logger
    ) {
        let stopping: String = "this server is stopping"
        let signer: NodeAdmission.Signer = NodeAdmission.Signer(
            clusterID: server.clusterID, datacenter: configuration.datacenter,
            sign: { [weak server] in server?.sign($0, for: $1) ?? .failure(503, stopping) },
            admit: { [weak server] node, key, proof throws(JoinRefusal) in
                guard let server else { throw JoinRefusal(status: 503, stopping) }
                try await server.gate.admit(agent: node, key: key, with: proof)
            })
        server.auditJoins(in: audit)
        let admission = NodeAdmission(
            configuration.admission, signer: signer, identities: identities, audit: audit, logger: logger)
        server.takeIntroductions { await admission.answer($0, $1, from: $2) }
    }
}
