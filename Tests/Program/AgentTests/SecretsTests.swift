import Agent
import AgentConfig
import ClusterAPI
import Foundation
import TestSupport
import Testing
import Units
import WebClient

@Suite struct SecretsTests {
    @Test(arguments: [
        ("Get \"https://a:p@ss@b/c@d\": refused", "Get \"https://b/c@d\": refused"),
        ("HTTP GET http://a/?x=1&token=t&key=k: 200 OK", "HTTP GET http://a/?x=1&token=<hidden>&key=<hidden>: 200 OK"),
        ("'provider=azure secret_access_key=\"a b\" x=y'", "'provider=azure secret_access_key=<hidden> x=y'"),
        ("-token-file=a key=b a@b token= =", "-token-file=a key=b a@b token= ="),
    ])
    func redaction(_ text: String, _ shown: String) {
        #expect(Redaction.of(text) == shown && Redaction.of(shown) == shown)
    }

    @Test func aPasswordWithASlashIsHidden() {
        #expect(Redaction.of("GET https://user:ab/cd@host/health") == "GET https://host/health")
        #expect(Redaction.of("https://host:8443/users/a@b") == "https://host:8443/users/a@b")
    }

    @Test func anUpgradeDoesNotBringBackADefaultTokenThatWasTurnedOff() throws {
        let old = #"{"agent":"","configuredServices":"","dns":"","recovery":"","replication":"","standard":""}"#
        try withFiles(["acl-tokens.json": old]) { folder in
            chmod("\(folder)/acl-tokens.json", 0o600)
            let stored = try AccessTokenFile(in: folder).read(configured: Self.tokens([.standard: "a", .dns: "b"]))
            #expect(stored == [.standard: ""])
        }
    }

    private static func tokens(_ values: AccessTokenSlots.Chosen) -> AccessTokens {
        var tokens = AccessTokens()
        for (slot, token) in values { tokens[slot] = token }
        return tokens
    }

    @Test("A reload changes the slots of the configuration, and one from the API only if the file has changed it")
    func reload() throws {
        let slots = AccessTokenSlots(Self.tokens([.standard: "a", .dns: "b", .recovery: "c"]))
        try slots.set(.dns, to: "api")
        try slots.set(.standard, to: "api")
        let before = slots.current
        let undo = slots.configure(Self.tokens([.standard: "new", .dns: "b"]))
        #expect(slots.current == Self.tokens([.standard: "new", .dns: "api"]) && slots.overridden == [.dns])
        undo()
        #expect(slots.current == before)
    }

    @Test("A token from the API overrides nothing if the configuration has none in its slot")
    func emptySlot() throws {
        let slots = AccessTokenSlots(Self.tokens([.standard: "a"]))
        try slots.set(.dns, to: "api")
        #expect(slots.overridden.isEmpty)
    }

    @Test("Only slots that were set over the API are stored, also of a file of an earlier version")
    func stored() throws {
        let old = #"{"agent":"","configuredServices":"","dns":"api","recovery":"","replication":"","standard":"a"}"#
        try withFiles(["acl-tokens.json": old]) { folder in
            chmod("\(folder)/acl-tokens.json", 0o600)
            let file = AccessTokenFile(in: folder)
            let configured = Self.tokens([.standard: "a", .recovery: "r"])
            let slots = AccessTokenSlots(configured, stored: try file.read(configured: configured)) {
                try file.write($0)
            }
            #expect(try file.read(configured: AccessTokens()) == [.dns: "api"])
            try slots.set(.recovery, to: "")
            #expect(try file.read(configured: configured) == [.dns: "api", .recovery: ""])
            _ = slots.configure(Self.tokens([.dns: "file", .recovery: "other"]))
            #expect(slots.current == Self.tokens([.dns: "api"]))
        }
    }
}
