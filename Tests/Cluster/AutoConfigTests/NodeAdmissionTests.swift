import AccessPolicy
import Admission
import AutoConfig
import Certificates
import Foundation
import Logging
import Protocol
import Registry
import Testing
import Units

/// Takes `for:NAME` as a JWT with this name. The tests with real processes sign real ones.
private struct Issuer: IdentityProviders {
    func check(_ settings: AuthMethodSettings) {}

    func identity(
        of credential: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity {
        guard credential.hasPrefix("for:") else { throw LoginFailure(.failed, "wrong signature") }
        return ProvenIdentity(values: ["name": String(credential.dropFirst(4))])
    }

    func authorizationURL(
        for settings: AuthMethodSettings, method: String, redirectURL: String, clientNonce: String, meta: String
    ) async throws(LoginFailure) -> String { throw LoginFailure(.failed, "no browser") }

    func identity(
        code: String, state: String, clientNonce: String, by settings: AuthMethodSettings, method: String
    ) async throws(LoginFailure) -> ProvenIdentity { throw LoginFailure(.failed, "no browser") }
}

/// The cluster has the server `server-1` with key 1, the living node `Alive` (2), and the failed node `failed` (3).
@Suite struct NodeAdmissionTests {
    private let keys = (0...9).map { _ in NodeKey.generate() }

    private func admission(
        _ rules: AdmissionRules? = rules(#"value.name == "${node}""#), hasLeader: Bool = true
    ) throws -> NodeAdmission {
        var registry = Registry()
        for (name, id, status) in [
            ("Alive", self.keys[2].nodeID, "passing"), ("failed", self.keys[3].nodeID, "critical"),
        ] {
            var (envelope, check) = (LogEnvelope(), LogCheck())
            (check.node, check.id, check.name, check.status) = (name, Registry.agentCheckID, "agent", status)
            envelope.format = 1
            envelope.command.register.node.name = name
            envelope.command.register.node.id = id.uuid
            envelope.command.register.node.address = "10.0.0.2"
            envelope.command.register.checks = [check]
            _ = try registry.apply(envelope, at: registry.appliedIndex.next, term: Term(1))
        }
        let ledger = Ledger(registry, servers: [self.keys[1].nodeID: "server-1"])
        let signer = NodeAdmission.Signer(
            clusterID: ClusterSecret.generate().clusterID, datacenter: "dc1",
            sign: { _, node in
                var response = PeerResponse()
                response.certificate.clusterID = "signed for \(node.role) \(node.name)"
                return response
            },
            admit: { node, key, proof throws(JoinRefusal) in
                guard hasLeader else { throw JoinRefusal(kind: .unavailable, "this server has no leader") }
                if case .refuse(let text) = ledger.step(forAgent: node, key: key, with: proof, at: 1) {
                    throw JoinRefusal(text)
                }
            })
        let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return NodeAdmission(rules, signer: signer, identities: Issuer(), audit: nil, logger: silent)
    }

    /// The refusal, or what was signed.
    private func ask(
        _ admission: NodeAdmission, _ name: String, key: Int = 9, id: NodeID? = nil, role: String = "agent",
        jwt: String? = nil,
        datacenter: String = "dc1", from address: String = "10.0.0.9"
    ) async -> String {
        var request = PeerSignCertificate()
        (request.name, request.nodeID, request.role) = (name, (id ?? self.keys[key].nodeID).rawValue, role)
        request.csrDer = .init((try? self.keys[key].certificateRequest(name: "any")) ?? [])
        let introduction = JoinJWT(datacenter: datacenter, jwt: Secret(jwt ?? "for:\(name.lowercased())"))
        let response = await admission.answer(request, introduction, from: address)
        return response.error.isEmpty ? response.certificate.clusterID : response.error
    }

    @Test func aJWTAdmitsItsOwnNameAsAClientAgent() async throws {
        let admission = try self.admission()
        #expect(await self.ask(admission, "web-1") == "signed for agent web-1")
        #expect(await self.ask(admission, "web-2", jwt: "for:web-1").hasPrefix("the JWT is not for node web-2"))
        #expect(await self.ask(admission, "web-1", jwt: "forged") == "the JWT is not accepted: wrong signature")
        #expect(await self.ask(admission, "web-1", role: "server") == "a JWT admits only client agents")
        #expect(await self.ask(admission, "web-1", datacenter: "dc2").hasSuffix(#"set datacenter = "dc1""#))
    }

    @Test(arguments: [#"x" or value.name != "x"#, "a`b", "a b", "a\\", "${node}", "a\n", ""])
    func aNameCanNotChangeAnAssertion(name: String) async throws {
        #expect(await self.ask(try self.admission(), name, jwt: "for:web-1") == "the node's name or id is not valid")
    }

    @Test(arguments: [
        ("server-1", 9, "a server has"), ("Server-1", 1, "a server has"), ("web-1", 1, "a server has"),
        ("alive", 9, "a living node"), ("Alive", 2, "a living node"), ("web-1", 2, "node Alive has this node's id"),
        ("web-1", 3, "node failed has this node's id"), ("failed", 9, "signed"), ("failed", 3, "signed"),
    ])
    func onlyAFailedNodeIsReplaced(name: String, key: Int, answer: String) async throws {
        #expect(await self.ask(try self.admission(), name, key: key).hasPrefix(answer))
    }

    @Test func anIDNeedsItsKey() async throws {
        for (name, owner) in [("failed", 3), ("web-1", 4)] {
            let answer = await self.ask(try self.admission(), name, id: self.keys[owner].nodeID)
            #expect(answer == "the node's id does not belong to its key")
        }
    }

    @Test func aServerWithoutRulesOrLeaderSignsNothing() async throws {
        #expect(await self.ask(try self.admission(nil), "web-1").hasPrefix("this server takes no JWT"))
        #expect(await self.ask(try self.admission(hasLeader: false), "web-1") == "this server has no leader")
    }

    @Test func manyRefusalsOfOneAddressLockOutNobody() async throws {
        let admission = try self.admission()
        var answers: [String] = []
        while answers.count < 10_000, answers.last?.hasPrefix("too many JWTs") != true {
            answers.append(await self.ask(admission, "web-1", jwt: "forged"))
        }
        #expect((101..<10_000).contains(answers.count))
        #expect(await self.ask(admission, "web-1") == "signed for agent web-1")
        #expect(await self.ask(admission, "web-1", jwt: "forged", from: "10.0.0.10").hasPrefix("the JWT is not"))
    }
}
