import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import Fairness
import Logging
import NIOCore
import Server

/// A node's connection with its cluster. All parts of the node stand on it.
enum NodeRole: Sendable {
    case server(Server)
    case agent(AgentLink)

    var cluster: any NodeAPI {
        switch self {
        case .server(let server): server
        case .agent(let link): link
        }
    }

    var server: Server? { if case .server(let server) = self { server } else { nil } }

    /// Nil until the cluster has admitted this node.
    var credentials: NodeCredentials? {
        switch self {
        case .server(let server): server.credentials
        case .agent(let link): link.credentials
        }
    }

    func stop() async {
        switch self {
        case .server(let server): await server.stop()
        case .agent(let link): await link.stop()
        }
    }
}

/// The values that nearly every part of a node needs.
struct NodeContext: Sendable {
    let role: NodeRole
    /// The configuration at the start. Reloads don't change it.
    let configuration: AgentConfiguration
    let group: any EventLoopGroup
    let logger: Logger
    /// The callers of HTTP and DNS.
    let accounts = Accounts()
}
