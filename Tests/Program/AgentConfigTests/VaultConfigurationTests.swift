import AgentConfig
import Certificates
import JSON
import Testing
import VaultCA

@Suite struct VaultConfigurationTests {
    private func block(_ keys: String, provider: String = "vault") -> String {
        "connect { ca_provider = \"\(provider)\", ca_config { \(keys) } }"
    }

    @Test(arguments: [
        #"address = "http://v:8200", token = "t", root_pki_path = "r", leaf_cert_ttl = "2h", tls_skip_verify = true"#,
        #"Address = "http://v:8200", Token = "t", RootPKIPath = "r", LeafCertTTL = "2h", TLSSkipVerify = true"#,
    ])
    func bothSpellingsBecomeTheConfigOfTheAPI(keys: String) throws {
        let made = try load("-dev", "-hcl", self.block(keys))
        let written = String(decoding: try #require(made.meshVault).written.encoded(), as: UTF8.self)
        #expect(
            written
                == #"{"Address":"http://v:8200","LeafCertTTL":"2h","RootPKIPath":"r","TLSSkipVerify":true,"Token":"t"}"#
        )
        #expect(made.meshAuthority.leafLife == 7200 && made.warnings.isEmpty)
    }

    @Test func aNumberAndAFlagMayBeText() throws {
        let keys = #"address = "http://v", token = "t", root_pki_path = "r", tls_skip_verify = "true""#
        #expect(try load("-dev", "-hcl", self.block(keys + #", private_key_bits = "384""#)).meshVault != nil)
        let wrong = self.block(keys + #", private_key_bits = "7""#)
        #expect(complaint("-dev", "-hcl", wrong).contains("PrivateKeyBits: must be one of"))
        let builtIn: String = self.block(#"private_key_bits = "256""#, provider: "consul")
        #expect(try load("-dev", "-hcl", builtIn).warnings.count == 1)
    }

    @Test func aLoginIsReadFromItsBlocks() throws {
        let login = #"auth_method { type = "jwt", params { role = "serai", path = "/jwt" } }"#
        let made = try load("-dev", "-hcl", self.block(#"address = "http://v", root_pki_path = "r", \#(login)"#))
        #expect(made.meshVault?.settings.credentialFiles == ["/jwt"])
    }

    @Test func onlyAServerNeedsCompleteSettings() throws {
        let text = self.block(#"address = "http://v", root_pki_path = "r""#)
        #expect(complaint("-dev", "-hcl", text).hasSuffix("connect.ca_config: Token: set either it or AuthMethod"))
        let client = try load("-data-dir", "/d", "-retry-join", "a", "-hcl", text)
        #expect(client.meshVault == nil && client.warnings.isEmpty)
    }

    @Test func keysWithoutEffectAreNamed() throws {
        let keys =
            #"address = "http://v", token = "t", root_pki_path = "r", root_cert = "c", intermediate_pki_path = "i""#
        func named(_ provider: String) throws -> [String] {
            try load("-dev", "-hcl", self.block(keys, provider: provider)).warnings.compactMap {
                $0.split(separator: " ").first { $0.hasPrefix("connect.") }?.split(separator: ".").last.map(String.init)
            }.sorted()
        }
        #expect(try named("vault") == ["intermediate_pki_path", "root_cert"])
        #expect(try named("consul") == ["address", "intermediate_pki_path", "root_pki_path", "token"])
    }
}
