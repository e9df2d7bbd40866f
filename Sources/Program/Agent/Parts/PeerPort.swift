import AgentConfig
import Audit
import AutoConfig
import Certificates
import ClusterAPI
import DNSServer
import Federation
import HTTPAPI
import NIOCore
import Peering
import Protocol
import Replica
import Server
import Transport

/// Starts a server, and answers what other nodes forward to it as if it had arrived here directly.
struct PeerPort: NodePart, ServerServices {
    let callers: any CallerDirectory
    let audit: AuditTrail?
    let links: (datacenters: any DatacenterAPI, peerings: any PeeringAPI, door: any LinkHandler)?
    private let server: Server
    private let group: any EventLoopGroup
    private let http: HTTPAPI
    private let names: DNSServer
    private let admission: NodeAdmission

    init(
        _ node: NodeContext, _ features: ServerFeatures, callers: any CallerDirectory, audit: AuditTrail?,
        http: HTTPAPI,
        names: DNSServer
    ) {
        self.callers = callers
        self.audit = audit
        let resolve: LinkDoor.Resolver = { await names.answer($0, token: $1, fromDatacenter: $2) }
        let door = LinkDoor(features.links, audit: audit, resolve: resolve) {
            await http.respond(to: $0, within: $1, fromDatacenter: $2)
        }
        self.links = (features.links, features.peerings, PeerDoor(features.peerings, before: door, audit: audit))
        self.server = features.server
        self.group = node.group
        self.http = http
        self.names = names
        self.admission = AgentJoining.admission(
            at: features.server, node, identities: features.identities, audit: audit)
    }

    func start() async throws { try await self.server.start(with: self, group: self.group) }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? {
        { self.server.tuneSnapshots(threshold: new.replica.snapshotThreshold, trailingLogs: new.replica.trailingLogs) }
    }

    func answer(_ request: PeerHTTPRequest, from node: String) async -> PeerHTTPResponse {
        await self.http.respond(to: request, origin: node)
    }

    func answer(
        _ request: PeerHTTPRequest, from node: String, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerHTTPResponse) -> Void
    ) -> Bool {
        self.http.respondOnLoop(to: request, origin: node, loop, reply)
    }

    func answer(_ question: PeerDNSRequest, from agent: String, token: String) async -> [UInt8] {
        await self.names.answerInTurn(
            packet: [UInt8](question.packet), overTCP: question.tcp, client: [UInt8](question.client), from: agent,
            token: token, settings: [UInt8](question.settings))
    }

    func admit(_ request: PeerSignCertificate, with jwt: JoinJWT, from address: String) async -> PeerResponse {
        await self.admission.answer(request, jwt, from: address)
    }
}
