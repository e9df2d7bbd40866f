import AgentConfig
import ClusterAPI
import Testing
import Units

@Suite("Keys that Consul has renamed")
struct OldKeyTests {
    private func made(_ texts: String...) throws -> AgentConfiguration {
        try AgentConfiguration.load(arguments: ["-dev"] + texts.flatMap { ["-hcl", $0] }, machine: machine)
    }

    @Test(arguments: [
        (#"acl_datacenter = "dc1""#, "acl { enabled = true }", "primary_datacenter and acl.enabled"),
        (#"acl_default_policy = "deny""#, #"acl { default_policy = "deny" }"#, "acl.default_policy"),
        (#"acl_down_policy = "deny""#, #"acl { down_policy = "deny" }"#, "acl.down_policy"),
        (#"acl_ttl = "7s""#, #"acl { token_ttl = "7s" }"#, "acl.token_ttl"),
        ("acl_enable_key_list_policy = true", "acl { enable_key_list_policy = true }", "acl.enable_key_list_policy"),
        (#"acl_master_token = "T""#, #"acl { tokens { initial_management = "T" } }"#, "acl.tokens.initial_management"),
        (#"acl_token = "T""#, #"acl { tokens { default = "T" } }"#, "acl.tokens.default"),
        (#"acl_agent_token = "T""#, #"acl { tokens { agent = "T" } }"#, "acl.tokens.agent"),
        (#"acl_agent_master_token = "T""#, #"acl { tokens { agent_recovery = "T" } }"#, "acl.tokens.agent_recovery"),
        (#"acl_replication_token = "T""#, #"acl { tokens { replication = "T" } }"#, "acl.tokens.replication"),
        (#"recursor = "10.0.0.1""#, #"recursors = ["10.0.0.1"]"#, "recursors"),
        (
            #"http_api_response_headers { A = "b" }"#, #"http_config { response_headers { A = "b" } }"#,
            "http_config.response_headers"
        ),
    ])
    func anOldKeyMeansTheSameAsItsNewOne(old: String, new: String, named: String) throws {
        var found = try self.made(old)
        let name = old.prefix { $0 != " " }
        #expect(found.warnings.count == 1)
        #expect(found.warnings.first?.hasPrefix("-hcl:1:1: \(name) is an old name: use \(named)") == true)
        found.warnings = []
        var newer = try self.made(new)
        // The old key's own warning says this.
        newer.warnings.removeAll { $0.hasSuffix("acl.default_policy has no effect without acl.enabled") }
        #expect(values(in: found) == values(in: newer))
        #expect(values(in: found) != values(in: try self.made("")))
    }

    @Test func theNewKeyWinsWithinAFileAndTheLaterFileWinsOtherwise() throws {
        let (old, new) = (#"acl_token = "old" "#, #"acl { tokens { default = "new" } } "#)
        #expect(try self.made(old + new).accessTokens.standard == "new")
        #expect(try self.made(new + old).accessTokens.standard == "new")
        #expect(try self.made(new, old).accessTokens.standard == "old")
        #expect(try self.made(#"acl_master_token = "a" acl { tokens { master = "b" } }"#).initialManagementToken == "b")
    }

    @Test func onlyANamedDatacenterTurnsAccessControlOn() throws {
        #expect(try self.made(#"acl_datacenter = "dc1" acl { enabled = false }"#).access.isEnabled)
        #expect(try !self.made(#"acl_datacenter = "dc1""#, "acl { enabled = false }").access.isEnabled)
        #expect(try !self.made(#"acl_datacenter = "" acl_default_policy = "deny""#).access.isEnabled)
    }

    @Test func aWrongValueIsRefused() {
        #expect(
            complaint("-dev", "-hcl", #"acl_default_policy = "no""#)
                == "-hcl:1:1: acl.default_policy: must be allow or deny, not no")
        #expect(complaint("-dev", "-hcl", "acl_datacenter = 1").hasSuffix("must be text, not a whole number"))
        #expect(complaint("-dev", "-hcl", "acl_ttl = 30").hasSuffix("not a whole number"))
    }

    @Test func oldKeysWithARowOfTheirOwnAreWarnedOfToo() throws {
        let made = try self.made(#"ui = false acl { tokens { agent_master = "T" } }"#)
        #expect(made.webUI == nil && made.accessTokens.recovery == "T")
        #expect(
            made.warnings == [
                "-hcl:1:1: ui is an old name: use ui_config.enabled",
                "-hcl:1:27: acl.tokens.agent_master is an old name: use acl.tokens.agent_recovery",
            ])
    }
}
