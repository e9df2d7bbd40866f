import APIModel
import JSON
import Testing

/// The expected texts are the answers of released versions.
@Suite struct DefinitionTests {
    @Test func aCheckKeepsItsBytesInTheCatalog() throws {
        let written = #"""
            {"AliasNode":"n","AliasService":"s","Args":["true"],"Body":"b","CheckID":"",\#
            "DeregisterCriticalServiceAfter":"3h","DisableRedirects":true,"DockerContainerID":"d",\#
            "FailuresBeforeCritical":6,"FailuresBeforeWarning":5,"GRPC":"127.0.0.1:1","GRPCUseTLS":true,\#
            "H2PING":"127.0.0.1:1","H2PingUseTLS":true,"HTTP":"http://127.0.0.1:1/","Header":{"A":["1",\#
            "2"]},"ID":"c","Interval":"1h","Method":"PUT","Name":"n","Notes":"o","OSService":"u",\#
            "OutputMaxSize":7,"ScriptArgs":["a"],"ServiceID":"s","Shell":"sh","Status":"passing",\#
            "SuccessBeforePassing":4,"TCP":"127.0.0.1:1","TCPUseTLS":true,"TLSServerName":"x",\#
            "TLSSkipVerify":true,"TTL":"60s","Timeout":"2s","Token":"t","UDP":"127.0.0.1:1"}
            """#
        let stored = #"""
            {"Interval":"1h0m0s","Timeout":"2s","DeregisterCriticalServiceAfter":"3h0m0s",\#
            "HTTP":"http://127.0.0.1:1/","TLSServerName":"x","TLSSkipVerify":true,"Header":{"A":["1",\#
            "2"]},"Method":"PUT","Body":"b","DisableRedirects":true,"TCP":"127.0.0.1:1",\#
            "TCPUseTLS":true,"UDP":"127.0.0.1:1","H2PING":"127.0.0.1:1","OSService":"u",\#
            "H2PingUseTLS":true,"OutputMaxSize":7,"ScriptArgs":["a"],"DockerContainerID":"d",\#
            "Shell":"sh","GRPC":"127.0.0.1:1","GRPCUseTLS":true,"AliasNode":"n","AliasService":"s",\#
            "TTL":"60s","Args":["true"],"FailuresBeforeCritical":6,"FailuresBeforeWarning":5,"ID":"c",\#
            "Name":"n","Notes":"o","ServiceID":"s","Status":"passing","SuccessBeforePassing":4,\#
            "Token":"t"}
            """#
        let json = try JSONValue.parse(written)
        #expect(String(decoding: try CanonicalJSON.definition(json), as: UTF8.self) == stored)
        #expect(try DefinitionDecoder.type(ofCatalogDefinition: json) == "grpc")
    }

    /// Each field in turn is wrong, together with all that follow it.
    private func errors(_ names: [Substring], _ decode: (JSONValue) throws -> Void) -> [String] {
        names.indices.map { first in
            let wrong = names[first...].sorted().map { JSONValue.Field(name: String($0), value: .array([.bool(true)])) }
            return #expect(throws: JSONError.self) { try decode(.object(wrong)) }?.text ?? ""
        }
    }

    @Test func anErrorNamesTheFirstWrongFieldOfACheck() {
        let names = """
            CheckID ID Name Notes ServiceID Status Token Args ScriptArgs DockerContainerID Shell HTTP Method \
            Body DisableRedirects Header TCP TCPUseTLS UDP GRPC GRPCUseTLS H2PING H2PingUseTLS AliasNode \
            AliasService OSService TLSServerName TLSSkipVerify TTL Interval Timeout \
            DeregisterCriticalServiceAfter SuccessBeforePassing FailuresBeforeCritical FailuresBeforeWarning \
            OutputMaxSize
            """.split(separator: " ")
        for (name, error) in zip(names, self.errors(names) { _ = try DefinitionDecoder.check($0) }) {
            #expect(error.contains(" field .\(name) of type "))
        }
    }

    @Test func anErrorNamesTheFirstWrongFieldOfAService() {
        let names = """
            ID Name Kind Tags Port Ports Address SocketPath Meta EnableTagOverride Token TaggedAddresses Weights \
            Check Checks Locality Proxy Connect
            """.split(separator: " ")
        let types: [Substring: String] = ["Proxy": "structs.ConnectProxyConfig", "Connect": "structs.ServiceConnect"]
        for (name, error) in zip(names, self.errors(names) { _ = try DefinitionDecoder.service($0) }) {
            #expect(error.contains(types[name] ?? " field .\(name) of type "))
        }
    }

    @Test func aFieldYieldsToTheOneThatIsReadBeforeIt() throws {
        let check = try DefinitionDecoder.check(
            JSONValue.parse(#"{"ID":1,"CheckID":"a","ScriptArgs":1,"Args":["b"],"FailuresBeforeCritical":3}"#))
        #expect(check.id == "a" && check.args == ["b"] && check.failuresBeforeWarning == 3)
        let other = try DefinitionDecoder.check(
            JSONValue.parse(
                #"{"ID":"a","CheckID":"","ScriptArgs":["b"],"Args":[],"FailuresBeforeWarning":0,"FailuresBeforeCritical":3}"#
            ))
        #expect(other.id == "a" && other.args == ["b"] && other.failuresBeforeWarning == 0)
    }

    @Test func theKeyOfAFieldIsItsNameInSnakeCase() {
        let fields = CheckDefinition.fields
        #expect(Set(fields.map(\.key)).count == fields.count)
        // Files are read by the names of the API, whatever their case and their underscores.
        for field in fields { #expect(field.key.filter { $0 != "_" } == field.name.lowercased()) }
    }
}
