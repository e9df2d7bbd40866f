import Admission
import Audit
import Certificates
import Logging
import Protocol
import Threads
import Transport
import Units

/// Admits the nodes that show a join token.
struct TokenJoins: Sendable {
    let server: Server
    let audit: AuditTrail?
    let refusedJoins: LogThrottle = .init()

    /// Answers a client agent that shows a join token. It signs first, so that a faulty request does not spend the token.
    func admit(_ request: PeerSignCertificate, from address: String) async -> PeerResponse {
        let signed = self.server.sign(request, for: nil)
        guard signed.error.isEmpty else { return signed }
        guard let token = try? JoinToken.decode(request.token), let key = KeyHash(inRequest: Array(request.csrDer)),
            let agent = try? NodeIdentity(
                clusterID: self.server.clusterID, role: .agent, name: request.name, nodeID: NodeID(request.nodeID))
        else { return .failure(.denied, "malformed join token") }
        let terms: JoinTerms = .init(token)
        let isCertified: Bool = self.server.authority.hasIssued(
            Array(request.formerCertificateDer), for: agent.nodeID, key: key)
        return await self.refusal(of: agent.name, with: terms, from: address) { () throws(JoinRefusal) in
            try await self.server.gate.admit(agent: agent, key: key, with: .token(terms), isCertified: isCertified)
        } ?? signed
    }

    /// Nil if a new server may be added. It has proved that it has the cluster's key, so its word about its token counts. One
    /// that has left and returns may have no token any more.
    func refusal(of join: PeerJoinCluster) async -> PeerResponse? {
        if join.tokenTerms.isEmpty { return nil }
        guard let terms = JoinTerms(bytes: Array(join.tokenTerms)) else {
            return .failure(.invalid, "malformed join token")
        }
        let node = Newcomer(name: join.member.name, id: NodeID(join.member.id), role: .server)
        let address: String = (try? PeerAddress(join.member.address))?.host ?? ""
        return await self.refusal(of: node.name, with: terms, from: address) { () throws(JoinRefusal) in
            try await self.server.gate.admit(server: node, with: terms)
        }
    }

    private func refusal(
        of name: String, with terms: JoinTerms, from address: String, admit: () async throws(JoinRefusal) -> Void
    ) async -> PeerResponse? {
        var event = AuditEvent(.rpc, .done, action: "join", resource: name)
        (event.accessor, event.address) = (terms.id, address)
        do throws(JoinRefusal) {
            try await admit()
        } catch {
            guard error.kind == .denied else { return .failure(error.kind, error.text) }
            let isNews = self.refusedJoins.isNew("\(terms.id) \(name)", of: address)
            // The file counts equal events in one line, and the sender chooses the name.
            (event.outcome, event.resource) = (.refused, isNews ? name : "")
            self.audit?.write(event)
            self.server.logger.log(
                level: isNews ? .warning : .debug, "refused a node with a join token",
                metadata: ["name": "\(name)", "address": "\(address)", "reason": "\(error.text)"])
            return .failure(error.kind, error.text)
        }
        return await self.audit?.record(beforeAnswering: event).map {
            .failure(.unavailable, "this server can't admit a node now: \($0)")
        }
    }
}
