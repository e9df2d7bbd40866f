import APIModel
import Agent
import AgentConfig
import Certificates
import Foundation
import HCL
import LocalAgent
import MeshPolicy
import Testing
import Units

/// Tests which starts are refused, and that a single server works without any preparation.
@Suite(.serialized) struct StartTests {
    @Test func oneServerOnAnEmptyDirectoryMakesItsOwnClusterAndKeepsItsData() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1") { $0.joinToken = nil }
            _ = try await nodes.leader()
            #expect(try await nodes.put("server-1", "/v1/kv/a", "1").text == "true")
            await nodes.stop("server-1")
            try await nodes.start("server-1") { $0.joinToken = nil }
            try await nodes.eventually("kept", "server-1", "/v1/kv/a?raw") { $0.text == "1" }
        }
    }

    /// The server creates these entries only if they do not exist. Changes by users must remain.
    @Test func aServerMakesTheConfigurationEntriesThatItIsToldTo() async throws {
        let text = #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#
        let entry = try ConfigEntry(reading: HCLDocument.parse(Array(text.utf8), syntax: .json, file: "entry"))
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1") { $0.configEntries = [entry] }
            let path = "/v1/config/service-defaults/api"
            try await nodes.eventually("made", "server-1", path) { $0.text.contains(#""Protocol":"http""#) }
            let changed = text.replacingOccurrences(of: "http", with: "grpc")
            #expect(try await nodes.put("server-1", "/v1/config", changed).text == "true")
            await nodes.stop("server-1")
            try await nodes.start("server-1") { $0.configEntries = [entry] }
            _ = try await nodes.leader()
            #expect(try await nodes.put("server-1", "/v1/config?cas=0", text).text == "false")
            try await nodes.eventually("kept", "server-1", path) { $0.text.contains(#""Protocol":"grpc""#) }
        }
    }

    private func refusal(_ nodes: TestNodes, _ name: String, _ change: (inout AgentConfiguration) -> Void) async
        -> String
    {
        do {
            try await nodes.start(name, change)
            return "it started"
        } catch {
            return "\(error)"
        }
    }

    @Test func filesForChecksOverTLSMustBeThere() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            var files = CheckTLSFiles()
            files.authority = "/nowhere/ca.pem"
            let wanted = files
            #expect(
                await self.refusal(nodes, "server-1") { $0.checkTLS = wanted }
                    == "enable_agent_tls_for_checks: /nowhere/ca.pem: can't be read: No such file or directory")
        }
    }

    @Test func aSecondProcessOnADirectoryIsRefused() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            let directory = nodes.dataDirectory("server-1")
            let text = await self.refusal(nodes, "server-2") { configuration in
                configuration.dataDirectory = directory
                configuration.retryJoin = []
            }
            #expect(text.contains("in use by another process"))
        }
    }

    @Test func aServerOfAnotherClusterIsRefused() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            await nodes.stop("server-1")
            let foreign = try JoinToken(role: .server, secret: .generate()).text
            let text = await self.refusal(nodes, "server-1") { $0.joinToken = Secret(foreign) }
            #expect(text.contains("belongs to cluster"))
            // Now the key itself is replaced.
            let key = nodes.dataDirectory("server-1") + "/cluster.key"
            try FileManager.default.removeItem(atPath: key)
            try ClusterSecret.generate().save(to: key)
            let second = await self.refusal(nodes, "server-1") { $0.joinToken = nil }
            #expect(second.contains("belongs to cluster"))
        }
    }

    @Test func aWrongTokenIsRefusedAtOnce() async throws {
        try await TestNodes.with { nodes in
            let agentToken = try JoinToken(role: .agent, secret: .generate()).text
            let role = await self.refusal(nodes, "server-1") { $0.joinToken = Secret(agentToken) }
            #expect(role.contains("role"))
            let garbled = await self.refusal(nodes, "server-1") { $0.joinToken = "serai-server-1.xyz" }
            #expect(garbled.contains("token"))
            let none = await self.refusal(nodes, "server-1") { $0.joinToken = nil }
            #expect(none.contains("join token"))
            let expired = try JoinToken(role: .agent, secret: .generate(), now: UnixSeconds(1_000_000), lifetime: 60)
                .text
            let late = await self.refusal(nodes, "agent-1") { $0.joinToken = Secret(expired) }
            #expect(late.contains("expired"))
        }
    }

    @Test func aMissingTokenFileIsNamed() async throws {
        let nodes = try TestNodes()
        let missing = nodes.directory + "/nosuch"
        func lack(_ configuration: inout AgentConfiguration) {
            configuration.joinToken = nil
            configuration.joinTokenFile = missing
        }
        let text = await self.refusal(nodes, "server-1", lack)
        #expect(text.contains("join_token_file \(missing) does not exist"))
        try await nodes.start("agent-1", lack)
        for _ in 0..<800 where nodes.fatal.all.isEmpty { try await Task.sleep(nanoseconds: 50_000_000) }
        await nodes.end()
        #expect(nodes.fatal.all == ["no certificate yet, and join_token_file \(missing) does not exist"])
    }

    @Test func aTakenPortIsNamedWithTheFlagThatChoosesAnother() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            let address = nodes.address("server-1")
            for flag in ["-dns-port", "-http-port"] {
                let text = await self.refusal(nodes, "server-2") { configuration in
                    configuration.clientAddresses = [address]
                    configuration.retryJoin = []
                    if flag == "-http-port" { configuration.ports.dns = nil }
                }
                #expect(
                    text.hasSuffix(
                        "address already in use; stop the program that uses it, or choose another port (\(flag))"))
            }
        }
    }

    @Test func anAgentWithAForeignTokenIsNotLetIn() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            let foreign = try JoinToken(role: .agent, secret: .generate()).text
            try await nodes.start("agent-1") { $0.joinToken = Secret(foreign) }
            // No server of that cluster exists, and the agent never sends its token to a server of another one.
            let answer = try await nodes.get("agent-1", "/v1/kv/a")
            #expect(answer.status == 500)
            #expect(answer.text.contains("No known Consul servers"))
        }
    }

    @Test func aTakenAddressIsRefusedAndLeavesTheDirectoryFree() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1")
            let address = nodes.address("server-1")
            let text = await self.refusal(nodes, "server-2") { configuration in
                configuration.bindAddress = address
                configuration.retryJoin = []
            }
            #expect(text.contains("can't listen"))
            try await nodes.start("server-2") { $0.retryJoin = [] }
            _ = try await nodes.put("server-2", "/v1/kv/a", "1")
        }
    }

    @Test func servicesOfTheConfigurationAreRegisteredAtStart() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1") { configuration in
                var web = ServiceDefinition()
                web.name = "web"
                web.port = 80
                var check = CheckDefinition()
                check.ttl = .seconds(10)
                web.checks = [check]
                configuration.serviceDefinitions = [web]
            }
            try await nodes.eventually("registered", "server-1", "/v1/catalog/service/web") {
                $0.text.contains("\"web\"")
            }
        }
    }
}
