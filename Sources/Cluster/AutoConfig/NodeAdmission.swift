import AccessPolicy
import Admission
import Audit
import Authentication
import Certificates
import ClusterAPI
import Logging
import Protocol
import Synchronization
import Threads
import Transport
import Units

/// A server's answer to a client agent that asks for its first certificate with a JWT. It signs for this one name, and only
/// as a client agent. No text that it logs or returns contains a part of the JWT.
public final class NodeAdmission: Sendable {
    /// The server's identity, and its functions to sign and to admit.
    public struct Signer: Sendable {
        var clusterID: String
        var datacenter: String
        var sign: @Sendable (PeerSignCertificate, NodeIdentity) -> PeerResponse
        var admit: Admit

        public typealias Admit = @Sendable (NodeIdentity, KeyHash, Ledger.Proof) async throws(JoinRefusal) -> Void

        /// - Parameters:
        ///   - sign: answers the request as one of this node.
        ///   - admit: records the join, if the node may have its name and its id.
        public init(
            clusterID: String, datacenter: String,
            sign: @escaping @Sendable (PeerSignCertificate, NodeIdentity) -> PeerResponse, admit: @escaping Admit
        ) {
            self.clusterID = clusterID
            self.datacenter = datacenter
            self.sign = sign
            self.admit = admit
        }
    }

    private struct Refusal: Error {
        var kind: FailureKind = .denied
        var text: String
    }

    /// No auth method can have this name, so the provider's keys are kept apart.
    private static let method = "auto_config.authorization"

    private let rules: AdmissionRules?
    private let signer: Signer
    private let identities: any IdentityProviders
    private let audit: AuditTrail?
    private let logger: Logger
    private let refusals = Mutex(WrongTokens())
    private let logged = LogThrottle()

    /// - Parameter rules: nil to refuse every JWT.
    public init(
        _ rules: AdmissionRules?, signer: Signer, identities: any IdentityProviders, audit: AuditTrail?, logger: Logger
    ) {
        self.rules = rules
        self.signer = signer
        self.identities = identities
        self.audit = audit
        self.logger = logger
    }

    /// - Parameter address: the IP address of the sender.
    public func answer(
        _ request: PeerSignCertificate, _ introduction: JoinJWT, from address: String
    ) async -> PeerResponse {
        // The name goes into selectors and logs, so its characters are checked first.
        let node = try? NodeIdentity(
            clusterID: self.signer.clusterID, role: .agent, name: request.name, nodeID: NodeID(request.nodeID))
        var event = AuditEvent(.rpc, .done, action: "auto_config", resource: node?.name ?? "")
        event.address = address
        do throws(Refusal) {
            guard let node else { throw Refusal(text: "the node's name or id is not valid") }
            guard request.role == node.role.rawValue else { throw Refusal(text: "a JWT admits only client agents") }
            if let refusal = await self.refusal(of: introduction, by: node, from: address) { throw refusal }
            guard let key = KeyHash(inRequest: Array(request.csrDer)), key.nodeID == node.nodeID else {
                throw Refusal(text: "the node's id does not belong to its key")
            }
            let response = try await self.sign(request, for: node, key: key, by: introduction, event)
            self.logger.info(
                "admitted a client agent by its JWT", metadata: ["name": "\(node.name)", "address": "\(address)"])
            return response
        } catch {
            event.outcome = .refused
            return self.refuse(error, event)
        }
    }

    /// The address is charged while the JWT waits for the provider's keys.
    private func refusal(of introduction: JoinJWT, by node: NodeIdentity, from address: String) async -> Refusal? {
        await Owner.$current.withValue(Owner(address: address)) { () async -> Refusal? in
            do throws(Refusal) { try await self.check(introduction, of: node) } catch { return error }
            return nil
        }
    }

    private func check(_ introduction: JoinJWT, of node: NodeIdentity) async throws(Refusal) {
        guard let rules else {
            throw Refusal(
                kind: .unsupported, text: "this server takes no JWT: set auto_config.authorization on all servers")
        }
        let identity: ProvenIdentity
        do throws(LoginFailure) {
            identity = try await self.identities.identity(
                of: introduction.jwt.exposed, by: rules.method, method: Self.method)
        } catch {
            throw Refusal(text: "the JWT is not accepted: \(error.text)")
        }
        if let text = rules.refusal(of: identity, as: node.name) { throw Refusal(text: text) }
        // Only the holder of a valid JWT learns anything about the cluster.
        guard introduction.datacenter == self.signer.datacenter else {
            throw Refusal(text: "the node is in another datacenter: set datacenter = \"\(self.signer.datacenter)\"")
        }
    }

    /// With an enforced audit file, the certificate leaves only when its line is on the disk.
    private func sign(
        _ request: PeerSignCertificate, for node: NodeIdentity, key: KeyHash, by introduction: JoinJWT,
        _ event: AuditEvent
    ) async throws(Refusal) -> PeerResponse {
        let response = self.signer.sign(request, node)
        guard response.error.isEmpty else { throw Refusal(text: response.error) }
        do throws(JoinRefusal) {
            try await self.signer.admit(node, key, .jwt(fingerprint: introduction.fingerprint))
        } catch {
            throw Refusal(kind: error.kind, text: error.text)
        }
        if let text = await self.audit?.record(beforeAnswering: event) { throw Refusal(kind: .unavailable, text: text) }
        return response
    }

    /// An address that was refused too often gets no reason and no line in the log. A valid JWT from there still works.
    private func refuse(_ refusal: Refusal, _ event: AuditEvent) -> PeerResponse {
        var event = event
        let sender = TokenSender(address: event.address, agent: "")
        let isFlood = self.refusals.withLock { $0.note(sender, at: SystemClock.now()) }
        // The audit file counts equal events in one line.
        if isFlood { event.resource = "" }
        self.audit?.write(event)
        if isFlood { return .failure(.tooMany, "too many JWTs from this address were refused: see the server's log") }
        if self.logged.isNew(refusal.text, of: "\(event.address) \(event.resource)") {
            self.logger.warning(
                "refused a client agent with a JWT",
                metadata: ["name": "\(event.resource)", "address": "\(event.address)", "reason": "\(refusal.text)"])
        }
        return .failure(refusal.kind, refusal.text)
    }
}
