import Certificates
import Foundation
import Protocol
import Testing
import Units

@Suite struct ServedNamesTests {
    private let secret = ClusterSecret.generate(now: start)
    private static let local = [IPAddress("127.0.0.1"), IPAddress("::1")].compactMap(\.self)

    private func names(_ role: NodeRole, _ name: String, _ addresses: [String] = []) throws -> ServedNames {
        ServedNames(
            of: try identity(self.secret, role, name: name), datacenter: "dc2",
            wishes: ServedNames(dns: [], addresses: addresses.compactMap { IPAddress($0) }))
    }

    @Test func aNodeHasItsNameItsRoleAndItsAddresses() throws {
        let server = try self.names(.server, "S1", ["10.0.0.1", "127.0.0.1", "fd00::1"])
        #expect(server.dns == ["server.dc2.consul", "s1", "localhost"])
        #expect(server.addresses == Self.local + [IPAddress("10.0.0.1"), IPAddress("fd00::1")].compactMap(\.self))
        #expect(try self.names(.agent, "web-1").dns == ["client.dc2.consul", "web-1", "localhost"])
    }

    @Test func anAgentsNodeNameCanNotBeANameOfTheClusterOrAnAddress() throws {
        for name in ["server.dc2.consul", "Server.DC2.Consul", "consul", "localhost", "10.0.0.1", "a..b"] {
            #expect(try self.names(.agent, name).dns == ["client.dc2.consul", "localhost"], "\(name)")
        }
    }

    @Test func anAgentGetsNoFurtherNameThatBelongsToTheCluster() {
        func isGranted(_ name: String, _ role: NodeRole = .agent) -> Bool {
            ServedNames.complaint(about: name, of: "Web-1", role: role, datacenter: "dc2", domains: ["corp.example"])
                == nil
        }
        for name in ["api.example", "client.dc2.consul", "web-1.node.consul", "web-1.node.dc2.corp.example"] {
            #expect(isGranted(name), "\(name)")
        }
        let ofCluster = [
            "server.dc2.consul", "server.dc1.consul", "server.dc2.corp.example", "consul.service.consul", "consul",
            "web-2.node.consul", "*.dc2.consul", "*.example",
        ]
        for name in ofCluster { #expect(!isGranted(name) && isGranted(name, .server), "\(name)") }
        for name in [
            "server.dc2.consul.", "Server.dc2.Consul", "server.dc2.consul\0.example", "s*.dc2", "10.0.0.1", "",
        ] {
            #expect(!isGranted(name) && !isGranted(name, .server), "\(name)")
        }
    }

    @Test func aCertificateHasWhatTheSignerGrants() throws {
        let authority = try CertificateAuthority(self.secret)
        let key = NodeKey.generate()
        let (own, others) = try (#require(IPAddress("10.0.0.1")), #require(IPAddress("10.0.0.2")))
        var request = PeerSignCertificate()
        let asked = ServedNames(dns: ["api.example"], addresses: [own, others])
        request.csrDer = Data(try key.certificateRequest(name: "web-1", wishes: asked))
        (request.name, request.nodeID, request.role) = ("web-1", 7, "agent")
        let requester = try identity(self.secret)
        let answer = try authority.answer(
            request, from: requester,
            granting: { node, wishes in
                #expect(node == requester && wishes == asked)
                return ServedNames(dns: ["web-1"], addresses: [own])
            }, now: start)
        let credentials = try NodeCredentials(
            certificateDER: Array(answer.certificateDer), key: key, caDER: Array(answer.caDer))
        #expect(credentials.names == ServedNames(dns: ["web-1"], addresses: [own]))
        #expect(credentials.identity == requester)
    }

    @Test func aRequestWithTooManyAddressesIsRefused() throws {
        let addresses = (0...32).compactMap { IPAddress("10.0.0.\($0)") }
        let request = try NodeKey.generate().certificateRequest(
            name: "web-1", wishes: ServedNames(dns: [], addresses: addresses))
        #expect(throws: CertificatesError.signingRefused("csr_der: more than 32 addresses")) {
            try CertificateAuthority(self.secret).sign(csrDER: request, as: identity(self.secret), now: start)
        }
    }
}
