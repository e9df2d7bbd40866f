import APIModel
import Agent
import AgentConfig
import Foundation
import HTTPAPI
import LocalAgent
import TestSupport
import Testing
import Units

/// Tests what a reload applies. A reload over the API works like one after SIGHUP.
@Suite(.serialized, .besideOneServer, .inBothRoles) struct ReloadTests {
    private func service(_ name: String, port: UInt32 = 80) -> ServiceDefinition {
        var service = ServiceDefinition()
        service.name = name
        service.port = port
        return service
    }

    /// The configuration that the next reload reads.
    private final class Next: @unchecked Sendable {
        // Unchecked: the lock protects it.
        private let lock = NSLock()
        private var value: (@Sendable () throws -> AgentConfiguration)?
        func set(_ value: @escaping @Sendable () throws -> AgentConfiguration) {
            self.lock.withLock { self.value = value }
        }
        func read() throws -> AgentConfiguration {
            guard let value = self.lock.withLock({ self.value }) else { throw Missing() }
            return try value()
        }
        struct Missing: Error {}
    }

    private struct Bad: Error, CustomStringConvertible {
        var description: String { "a.hcl:3:1: invalid config key x" }
    }

    @Test func aReloadAddsChangesAndRemovesWhatFilesSayAndLeavesTheRest() async throws {
        try await TestNodes.withAsked { nodes, asked in
            let next = Next()
            try await nodes.start(asked, reload: { try next.read() }) { configuration in
                configuration.serviceDefinitions = [self.service("a"), self.service("b")]
                configuration.nodeMeta = ["rack": "1"]
            }
            _ = try await nodes.put(asked, "/v1/agent/service/register", #"{"Name": "api", "Port": 1}"#)
            try await nodes.eventually("registered", asked, "/v1/catalog/services") {
                $0.text.contains("\"a\"") && $0.text.contains("\"b\"") && $0.text.contains("\"api\"")
            }
            var wanted = nodes.configuration(asked)
            wanted.serviceDefinitions = [self.service("b", port: 81), self.service("c")]
            wanted.nodeMeta = ["rack": "2"]
            let new = wanted
            next.set { new }
            let answer = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(answer.status == 200, "\(answer.text)")
            let services = try await nodes.get(asked, "/v1/agent/services").json as? [String: [String: Any]]
            #expect(services.map { Set($0.keys) } == ["api", "b", "c"])
            #expect(services?["b"]?["Port"] as? Int == 81)
            #expect(try await nodes.get(asked, "/v1/agent/self").text.contains("\"rack\":\"2\""))
            try await nodes.eventually("node_meta", asked, "/v1/catalog/nodes") {
                $0.text.contains("\"rack\":\"2\"")
            }
        }
    }

    /// A server's RPC port is a service whose certificate is signed by the cluster's CA, and by none of the system's CAs.
    @Test func checksOverTLSTakeNewCredentialsAtAReload() async throws {
        try await TestNodes.withAsked { nodes, asked in
            let next = Next()
            var check = CheckDefinition()
            check.name = "rpc"
            check.tcp = "\(nodes.address("server-1")):8300"
            check.tcpUseTLS = true
            check.tlsServerName = "server.dc1.consul"
            check.interval = .seconds(1)
            let rpc = check
            try await nodes.start(asked, reload: { try next.read() }) { $0.checkDefinitions = [rpc] }
            try await nodes.eventually("refused", asked, "/v1/agent/checks") { $0.text.contains("dial tcp ") }
            var wanted = nodes.configuration(asked)
            wanted.checkDefinitions = [rpc]
            var files = CheckTLSFiles()
            files.authority = nodes.dataDirectory(asked) + "/ca.pem"
            files.certificate = nodes.dataDirectory(asked) + "/node.pem"
            files.key = nodes.dataDirectory(asked) + "/node-key.pem"
            wanted.checkTLS = files
            let new = wanted
            next.set { new }
            let answer = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(answer.status == 200, "\(answer.text)")
            try await nodes.eventually("trusted", asked, "/v1/agent/checks") {
                $0.text.contains("TCP+TLS connect ")
            }
        }
    }

    @Test func filesAreNotReadOnThePoolThatAnswersRequests() async throws {
        try await TestNodes.withAsked { nodes, asked in
            let next = Next()
            try await nodes.start(asked, reload: { try next.read() }) { _ in }
            let same = nodes.configuration(asked)
            next.set {
                // A thread of the task pool always runs a task. The reload must not run on such a thread.
                if withUnsafeCurrentTask(body: { $0 != nil }) { throw Bad() }
                return same
            }
            let answer = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(answer.status == 200, "\(answer.text)")
        }
    }

    @Test func aReloadOfABadFileChangesNothingAndSaysWhy() async throws {
        try await TestNodes.withAsked { nodes, asked in
            let next = Next()
            try await nodes.start(asked, reload: { try next.read() }) { configuration in
                configuration.serviceDefinitions = [self.service("a")]
            }
            next.set { throw Bad() }
            let bad = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(bad.status == 500 && bad.text.contains("a.hcl:3:1: invalid config key x"), "\(bad.text)")
            // The agent refuses the second service. The first one must not be registered alone.
            var reserved = self.service("x")
            reserved.id = "consul"
            var wanted = nodes.configuration(asked)
            wanted.serviceDefinitions = [self.service("b"), reserved]
            let new = wanted
            next.set { new }
            let refused = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(refused.status == 500 && refused.text.contains("reserved"), "\(refused.text)")
            var orphan = CheckDefinition()
            orphan.name = "orphan"
            orphan.ttl = .seconds(10)
            orphan.serviceID = "nowhere"
            wanted.serviceDefinitions = [self.service("b")]
            wanted.checkDefinitions = [orphan]
            let third = wanted
            next.set { third }
            let missing = try await nodes.put(asked, "/v1/agent/reload", "")
            #expect(missing.status == 500 && missing.text.contains("service_id nowhere"), "\(missing.text)")
            let services = try await nodes.get(asked, "/v1/agent/services").json as? [String: Any]
            #expect(services.map { Set($0.keys) } == ["a"])
        }
    }

    @Test func pathsThatTheConfigurationBlocksAreForbidden() async throws {
        try await TestNodes.withAsked { nodes, asked in
            try await nodes.start(asked) { $0.http.blockedPaths = ["/v1/agent/leave", "/v1/kv"] }
            let blocked = try await nodes.put(asked, "/v1/kv/a", "1")
            #expect(blocked.status == 403 && blocked.text == "Endpoint is blocked by agent configuration")
            #expect(try await nodes.get(asked, "/v1/agent/services").status == 200)
        }
    }

    @Test func watchesOfTheConfigurationRunTheirHandlersAndAReloadEndsThem() async throws {
        try await TestNodes.withAsked { nodes, asked in
            let next = Next()
            let file = nodes.directory + "/seen"
            var key = WatchDefinition()
            key.kind = .key
            key.key = "watched"
            key.handler = .script(["/bin/sh", "-c", "cat >> \(file); echo index $CONSUL_INDEX >> \(file)"])
            let watched = key
            try await nodes.start(asked, reload: { try next.read() }) { $0.watches = [watched] }
            func seen(_ text: String) async throws -> Bool {
                for _ in 0..<300 {
                    let content = (try? String(contentsOfFile: file, encoding: .utf8)) ?? ""
                    if content.contains(text) { return true }
                    try await Task.sleep(nanoseconds: 50_000_000)
                }
                return false
            }
            #expect(try await seen("null\n"))
            #expect(try await nodes.put(asked, "/v1/kv/watched", "1").text == "true")
            // "MQ==" is "1" in base64.
            #expect(try await seen("MQ=="))
            let new = nodes.configuration(asked)
            next.set { new }
            #expect(try await nodes.put(asked, "/v1/agent/reload", "").status == 200)
            #expect(try await nodes.put(asked, "/v1/kv/watched", "2").text == "true")
            try await Task.sleep(nanoseconds: 500_000_000)
            #expect(try !String(contentsOfFile: file, encoding: .utf8).contains("Mg=="))
        }
    }
}
