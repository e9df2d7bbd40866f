import Agent
import AgentConfig
import Certificates
import HTTPAPI
import NIOCore
import NIOSSL
import Sockets
import TestSupport
import Testing
import Units
import WebClient

/// HTTPS with the certificate that each node has from the cluster's CA.
@Suite(.serialized, .inBothRoles, .besideOneServer) struct HTTPSTests {
    /// The status of a request to a node whose certificate must contain `name`; nil for the node's address.
    private func status(_ nodes: TestNodes, _ node: String, as name: String? = nil) async throws -> Int {
        var settings = WebClient.Settings()
        settings.tls.trustRoots = .file("\(nodes.dataDirectory(node))/ca.pem")
        settings.serverName = name
        var request = WebRequest("GET", try WebURL("https://\(nodes.address(node)):8501/v1/status/leader"))
        request.timeout = .seconds(10)
        return try await WebClient(settings: settings).send(request).status.code
    }

    private func serve(_ nodes: TestNodes, _ node: String, at addresses: [String: String] = [:]) async throws {
        try await nodes.start(node) {
            $0.ports.https = 8501
            $0.https = TLSListenerSettings()
            $0.taggedAddresses = addresses
        }
        try await nodes.eventually("joined", node, "/v1/status/leader") { $0.text.contains(":8300") }
    }

    @Test func clientsThatTrustTheClustersAuthorityReachANodeByItsAddressAndNames() async throws {
        try await TestNodes.withAsked { nodes, node in
            try await self.serve(nodes, node)
            let role = Role.current == .server ? "server" : "client"
            for name in [nil, node, "localhost", "\(role).dc1.consul"] {
                #expect(try await self.status(nodes, node, as: name) == 200, "\(name ?? "the address")")
            }
            await #expect(throws: WebError.self) { try await self.status(nodes, node, as: "server-9") }
        }
    }

    /// So does an agent whose certificate is from a version that knew no names.
    @Test func aNodeWithANewAddressGetsANewCertificateSoonAfterItsStart() async throws {
        try await TestNodes.withAsked { nodes, node in
            try await self.serve(nodes, node)
            let first = try #require(try NodeCredentials.load(from: nodes.dataDirectory(node)))
            await nodes.stop(node)
            try await self.serve(nodes, node, at: ["lan_ipv6": "fd00::7"])
            let address = try #require(IPAddress("fd00::7"))
            #expect(!first.names.addresses.contains(address))
            for _ in 0..<200 {
                let now = try #require(try NodeCredentials.load(from: nodes.dataDirectory(node)))
                if now.names.addresses.contains(address) { return }
                try await Task.sleep(nanoseconds: 100_000_000)
            }
            Issue.record("the certificate still lacks the address")
        }
    }

    @Test(.inOneRole("it needs a server and an agent")) func anAgentGetsNoCertificateForTheAddressOfAServer()
        async throws
    {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            _ = try await nodes.leader()
            try await self.serve(nodes, "agent-1", at: ["lan": nodes.address("server-1")])
            let names = try #require(try NodeCredentials.load(from: nodes.dataDirectory("agent-1"))).names
            #expect(names.addresses.contains { $0 == IPAddress(nodes.address("agent-1")) })
            #expect(!names.addresses.contains { $0 == IPAddress(nodes.address("server-1")) })
        }
    }
}
