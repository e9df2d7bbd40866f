import JSON
import Migration
import Testing

struct ConsulSettingsTests {
    private func read(_ servers: String...) throws -> ConsulSettings {
        var settings: ConsulSettings = .init()
        for details in servers {
            let text: String = """
                {"Config": {"Datacenter": "dc1"}, "DebugConfig": {"ACLResolverSettings": {"ACLDefaultPolicy": "deny"}, \(details)}}
                """
            settings.add(try JSONValue.parse(Array(text.utf8)), hasAccessControl: true)
        }
        return settings
    }

    @Test func onlyUnusualValuesGetALine() throws {
        let settings: ConsulSettings = try self.read(
            #""KVMaxValueSize": 524288, "SessionTTLMin": "0s", "DNSAllowStale": false, "DNSServiceTTL": {"*": "1.5s"}"#)
        let wanted: [String] = [
            #"datacenter = "dc1""#, #"default_intention_policy = "deny""#,
            #"acl { enabled = true, default_policy = "deny" }"#,
            #"dns_config { allow_stale = false, service_ttl = { "*" = "1.5s" } }"#,
        ]
        #expect(ConsulSettings.file(of: settings.lines) == wanted)
    }

    @Test func aRestrictionOnOneServerIsDemandedAndALimitIsNot() throws {
        let settings: ConsulSettings = try self.read(#""KVMaxValueSize": 9"#, #""ACLEnableKeyListPolicy": true"#)
        let own: [String: String] = [
            "datacenter": "\"dc1\"", "acl.enabled": "true", "acl.default_policy": "\"deny\"",
            "default_intention_policy": "\"deny\"",
        ]
        #expect(settings.lacking(in: own) == ["acl.enable_key_list_policy = true"])
    }
}
