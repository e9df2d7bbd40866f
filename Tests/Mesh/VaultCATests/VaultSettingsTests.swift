import JSON
import Testing
import VaultCA

@Suite struct VaultSettingsTests {
    private func settings(_ fields: String) throws(JSONError) -> VaultSettings {
        try VaultSettings(JSONValue.parse(#"{"Address":"https://vault:8200","RootPKIPath":"root",\#(fields)}"#))
    }

    @Test(arguments: [
        (#""Token":"t","Address":"vault:8200""#, "Address: must be the URL of Vault"),
        (#""Token":"t","Address":"https://name:word@vault""#, "Address: must be the URL of Vault"),
        (#""Token":"""#, "Token: set either it or AuthMethod"),
        (
            #""Token":"t","AuthMethod":{"Type":"jwt","Params":{"jwt":"j"}}"#,
            "Token: set either it or AuthMethod, not both"
        ),
        (#""Token":"t","RootPKIPath":"/""#, "RootPKIPath: missing"),
        (#""Token":"t","RootPKIPath":"a/../sys""#, "RootPKIPath: is not a path in Vault"),
        (#""Token":"t","Namespace":"a\nb""#, "Namespace: is not a path in Vault"),
        (#""Token":"t","PrivateKeyType":"ed25519""#, "PrivateKeyType: must be ec or rsa"),
        (#""Token":"t","PrivateKeyType":"rsa","PrivateKeyBits":256"#, "PrivateKeyBits: must be one of [2048,"),
        (#""Token":"t","CertFile":"c""#, "CertFile: set both it and KeyFile"),
        (#""AuthMethod":{"Type":"aws"}"#, "AuthMethod: the type \"aws\" is not offered"),
        (#""AuthMethod":{"Type":"approle"}"#, "AuthMethod: approle needs role_id or role_id_file_path in its Params"),
        (#""AuthMethod":{"Type":"jwt","Parms":{}}"#, "json: unknown field \"Parms\""),
        (#""AuthMethod":"jwt""#, "AuthMethod: must be one block"),
    ])
    func whatIsWrongIsNamed(fields: String, complaint: String) {
        let error = #expect(throws: JSONError.self) { try self.settings(fields) }
        #expect(error?.text.hasPrefix(complaint) == true, "\(error?.text ?? "")")
    }

    @Test func spellingsAndSlashesMakeNoDifference() throws {
        let plain = try self.settings(#""Token":"t","TLSSkipVerify":true,"PrivateKeyBits":384"#)
        let other = try self.settings(
            #""token":"t\n","tls_skip_verify":"true","private_key_bits":"384","root_pki_path":"root/","address":"https://vault:8200/""#
        )
        #expect(plain == other)
    }

    @Test(arguments: [
        (#"{"Type":"approle","Params":{"role_id":"r","secret_id_file_path":"/s"}}"#, ["/s"]),
        (#"[{"type":"jwt","mount_path":"a/b","params":[{"path":"/j"}]}]"#, ["/j"]),
        (#"{"Type":"kubernetes","Params":{"role":"r"}}"#, ["/var/run/secrets/kubernetes.io/serviceaccount/token"]),
        (#"{"Type":"kubernetes","Params":{"role":"r","jwt":"j"}}"#, []),
    ])
    func aLoginReadsOnlyTheFilesOfValuesThatItLacks(method: String, files: [String]) throws {
        #expect(try self.settings(#""AuthMethod":\#(method)"#).credentialFiles == files)
    }

    @Test func noSecretIsPrinted() throws {
        let settings = try self.settings(#""Token":"very-secret""#)
        var text = "\(settings) \(String(reflecting: settings))"
        dump(settings, to: &text)
        #expect(!text.contains("very-secret"))
    }
}
