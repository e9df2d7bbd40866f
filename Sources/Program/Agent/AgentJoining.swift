import AccessPolicy
import Admission
import AgentConfig
import Audit
import AutoConfig
import Certificates
import Logging
import NIOPosix
import Server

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

    /// Returns the part of a server that answers client agents that show a JWT.
    static func admission(
        at server: Server, _ node: NodeContext, identities: any IdentityProviders, audit: AuditTrail?
    ) -> NodeAdmission {
        let signer: NodeAdmission.Signer = .init(
            clusterID: server.clusterID, datacenter: node.configuration.datacenter, sign: { server.sign($0, for: $1) },
            admit: { node, key, proof throws(JoinRefusal) in
                try await server.gate.admit(agent: node, key: key, with: proof)
            })
        return NodeAdmission(
            node.configuration.admission, signer: signer, identities: identities, audit: audit, logger: node.logger)
    }
}
