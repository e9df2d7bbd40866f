import APIModel
import FoundationEssentials
import JSON
import LocalAgent
import Testing

/// Requests, and the rows that released agents write for them. Together they set every field.
@Suite(.timeLimit(.minutes(1))) struct StoredDefinitionTests {
    private let bench = Bench()

    private struct Row<Definition: APIDefinition>: Decodable {
        var definition: StoredDefinition<Definition>
    }

    private func stored(_ kind: StoredRow.Kind) -> [String] {
        self.bench.store.rows.filter { $0.kind == kind }.map { String(decoding: $0.bytes, as: UTF8.self) }
    }

    private func restored<Definition: APIDefinition>(_ row: String) throws -> Definition {
        try JSONDecoder().decode(Row<Definition>.self, from: Data(row.utf8)).definition.definition
    }

    @Test(arguments: StoredDefinitionTests.services)
    func aServiceKeepsItsBytesOnDisk(_ request: String, _ row: String) async throws {
        var definition = try DefinitionDecoder.service(JSONValue.parse(request))
        let agent = try await self.bench.agent()
        try await agent.registerService(definition, replaceExistingChecks: false)
        await agent.stop()
        #expect(self.stored(.service) == [row])
        definition.id = definition.effectiveID
        #expect(try self.restored(row) as ServiceDefinition == definition)
    }

    @Test(arguments: StoredDefinitionTests.checks)
    func aCheckKeepsItsBytesOnDisk(_ request: String, _ row: String) async throws {
        var definition = try DefinitionDecoder.check(JSONValue.parse(request))
        let agent = try await self.bench.agent { $0.allowsScripts = true }
        try await agent.registerService(service("s"), replaceExistingChecks: false)
        try await agent.registerCheck(definition)
        await agent.stop()
        #expect(self.stored(.check) == [row])
        definition.id = definition.effectiveID
        #expect(try self.restored(row) as CheckDefinition == definition)
    }

    static let services: [(String, String)] = [
        (
            #"""
            {"ID":"s","Name":"web","Tags":["a"],"Ports":[{"Name":"p","Port":80}],"Address":"127.0.0.1",\#
            "Meta":{"k":"v"},"EnableTagOverride":true,"Token":"t",\#
            "TaggedAddresses":{"wan":{"Address":"::1","Port":81}},"Weights":{"Passing":2,"Warning":3},\#
            "Locality":{"Region":"r","Zone":"z"},"Connect":{"Native":true}}
            """#,
            #"""
            {"configured":false,"definition":{"address":"127.0.0.1","connect":[123,34,78,97,116,105,118,\#
            101,34,58,116,114,117,101,125],"enable_tag_override":true,"id":"s","locality":{"region":"r",\#
            "zone":"z"},"meta":{"k":"v"},"name":"web","port":80,"ports":[{"default":true,"name":"p",\#
            "port":80}],"tagged_addresses":{"wan":{"address":"::1","port":81}},"tags":["a"],"token":"t",\#
            "weight_passing":2,"weight_warning":3},"parent":""}
            """#
        ),
        (
            #"""
            {"Name":"p","Kind":"connect-proxy","SocketPath":"/s",\#
            "Proxy":{"DestinationServiceName":"web"}}
            """#,
            #"""
            {"configured":false,"definition":{"id":"p","kind":"connect-proxy","name":"p","proxy":[123,\#
            34,68,101,115,116,105,110,97,116,105,111,110,83,101,114,118,105,99,101,78,97,109,101,34,58,\#
            34,119,101,98,34,44,34,77,111,100,101,34,58,34,34,44,34,77,101,115,104,71,97,116,101,119,97,\#
            121,34,58,123,125,44,34,69,120,112,111,115,101,34,58,123,125,125],"socket_path":"\/s"},\#
            "parent":""}
            """#
        ),
    ]

    static let checks: [(String, String)] = [
        (
            #"""
            {"ID":"c","Name":"n","Notes":"o","ServiceID":"s","Status":"passing","Token":"t",\#
            "DockerContainerID":"d","Shell":"sh","HTTP":"http://127.0.0.1:1/","Method":"PUT",\#
            "Header":{"A":["1","2"]},"Body":"b","DisableRedirects":true,"TCPUseTLS":true,\#
            "GRPCUseTLS":true,"H2PingUseTLS":false,"TLSServerName":"x","TLSSkipVerify":true,\#
            "Interval":"1h","Timeout":"2s","DeregisterCriticalServiceAfter":"3h",\#
            "SuccessBeforePassing":4,"FailuresBeforeWarning":5,"FailuresBeforeCritical":6,\#
            "OutputMaxSize":7}
            """#,
            #"""
            {"configured":false,"definition":{"body":"b",\#
            "deregister_critical_service_after_ns":10800000000000,"disable_redirects":true,\#
            "docker_container_id":"d","failures_before_critical":6,"failures_before_warning":5,\#
            "grpc_use_tls":true,"h2ping_use_tls":false,"header":[{"name":"A","values":["1","2"]}],\#
            "http":"http:\/\/127.0.0.1:1\/","id":"c","interval_ns":3600000000000,"method":"PUT",\#
            "name":"n","notes":"o","output_max_size":7,"service_id":"s","shell":"sh","status":"passing",\#
            "success_before_passing":4,"tcp_use_tls":true,"timeout_ns":2000000000,"tls_server_name":"x",\#
            "tls_skip_verify":true,"token":"t"}}
            """#
        ),
        (
            #"{"Name":"TCP","Interval":"1h","TCP":"127.0.0.1:1"}"#,
            #"""
            {"configured":false,"definition":{"id":"TCP","interval_ns":3600000000000,"name":"TCP",\#
            "tcp":"127.0.0.1:1"}}
            """#
        ),
        (
            #"{"Name":"UDP","Interval":"1h","UDP":"127.0.0.1:1"}"#,
            #"""
            {"configured":false,"definition":{"id":"UDP","interval_ns":3600000000000,"name":"UDP",\#
            "udp":"127.0.0.1:1"}}
            """#
        ),
        (
            #"{"Name":"GRPC","Interval":"1h","GRPC":"127.0.0.1:1"}"#,
            #"""
            {"configured":false,"definition":{"grpc":"127.0.0.1:1","id":"GRPC",\#
            "interval_ns":3600000000000,"name":"GRPC"}}
            """#
        ),
        (
            #"{"Name":"H2PING","Interval":"1h","H2PING":"127.0.0.1:1"}"#,
            #"""
            {"configured":false,"definition":{"h2ping":"127.0.0.1:1","id":"H2PING",\#
            "interval_ns":3600000000000,"name":"H2PING"}}
            """#
        ),
        (
            #"{"Name":"OSService","Interval":"1h","OSService":"u"}"#,
            #"""
            {"configured":false,"definition":{"id":"OSService","interval_ns":3600000000000,\#
            "name":"OSService","os_service":"u"}}
            """#
        ),
        (
            #"{"Name":"Args","Interval":"1h","Args":["true"]}"#,
            #"""
            {"configured":false,"definition":{"args":["true"],"id":"Args","interval_ns":3600000000000,\#
            "name":"Args"}}
            """#
        ),
        (
            #"{"Name":"TTL","TTL":"1h"}"#,
            #"{"configured":false,"definition":{"id":"TTL","name":"TTL","ttl_ns":3600000000000}}"#
        ),
        (
            #"{"Name":"Alias","AliasNode":"n","AliasService":"s"}"#,
            #"""
            {"configured":false,"definition":{"alias_node":"n","alias_service":"s","id":"Alias",\#
            "name":"Alias"}}
            """#
        ),
    ]
}
