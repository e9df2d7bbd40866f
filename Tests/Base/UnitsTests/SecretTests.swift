import Testing
import Units

struct SecretTests {
    private struct Settings {
        var token: Secret? = "canary"
        @EncodedSecret var stored: Secret = "canary"
    }

    @Test func noWayOfPrintingShowsIt() {
        var dumped = ""
        dump(Settings(), to: &dumped)
        for text in [dumped, "\(Settings())", String(reflecting: Settings())] {
            #expect(text.contains("<hidden>") && !text.contains("canary"))
        }
    }

    private static let random = String(repeating: "aB3_", count: 16)

    @Test(arguments: [
        "serai-agent-1.\(Self.random)", "serai-server-2.\(Self.random)", "hvs.\(Self.random)",
        "eyJhbGciOiJub25lIn0.eyJ\(Self.random).c2ln",
        "-----BEGIN EC PRIVATE KEY-----\n\(Self.random)\n-----END EC PRIVATE KEY-----",
        "serai-cluster-key-1\nsecret: " + String(repeating: "a3", count: 32),
    ])
    func aSecretIsKnownByItsForm(secret: String) {
        let shown = Secret.hidingShapes(in: "open \(secret): no such file")
        #expect(shown.hasPrefix("open ") && shown.hasSuffix(": no such file"))
        #expect(!shown.contains("aB3_") && !shown.contains("a3a3"))
        #expect(Secret.shown(path: secret) == "<hidden: a secret in place of a path>")
    }

    @Test(arguments: [
        "serai-server-1.example.com", "/etc/serai-agent-1.token", "keyJournal.ABCDEFGHIJKLMNOPQRSTUVWXYZ",
        "the file must begin with -----BEGIN PRIVATE KEY----- and be readable",
        "/data/3f2504e0-4f89-41d3-9a0c-0305e82c3301", "wü",
    ])
    func ordinaryTextStays(text: String) { #expect(Secret.shown(path: text) == text) }

    @Test func aUUIDIsHiddenOnlyAsAPath() {
        let id = "3f2504e0-4f89-41d3-9a0c-0305e82c3301"
        #expect(Secret.shown(path: id).hasPrefix("<hidden") && Secret.hidingShapes(in: id) == id)
    }
}
