import APIModel
import Compatibility
import DNSCodec
import DNSServer
import MeshPolicy
import Registry
import Testing

/// Checks that `docs/reference/compatibility.tsv` is right about DNS names.
@Suite struct CompatibilityTests {
    /// An example for each part of a name. The catalog must have what it names: else a form that exists would
    /// look like a missing one.
    private static let examples = [
        ("<query>", "nearest"), ("<node>", "n1"), ("<service>", "web"), ("<tag>", "v1"), ("<dc>", "dc1"),
        ("<hex>", "0a000001"), ("<port>", "http"),
        ("<peer>", "other"), ("<group>", "group"), ("<reversed IPv4>", "1.0.0.10"),
        ("<reversed IPv6>", "6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2"),
    ]

    /// The shortest name of this form, without the optional parts, and the longest one.
    private static func names(of form: String) throws -> [String] {
        var form = form
        for (part, example) in self.examples { form = form.replacing(part, with: example) }
        #expect(!form.contains("<"), "\(form) has a part without an example")
        var shortest = ""
        var isOptional = false
        for letter in form {
            if letter == "[" { isOptional = true }
            if !isOptional { shortest.append(letter) }
            if letter == "]" { isOptional = false }
        }
        return [shortest, form.filter { $0 != "[" && $0 != "]" }].map { $0 + "." }
    }

    @Test func everyFormOfNameIsWhatTheListSays() async throws {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.0.0.1")
        try catalog.node("n6", "2001:db8::6")
        try catalog.service("consul", on: "n1", port: 8300)
        try catalog.service(
            "web", on: "n1", port: 80, ports: [ServicePort(name: "http", port: 80, isDefault: true)], tags: ["v1"])
        try catalog.sidecar(of: "web", on: "n1", port: 21000)
        try catalog.gateway("gw", on: "n1", to: "web")
        try catalog.query("nearest") { _ in }
        let address = VirtualAddress(for: "web", attempt: 0).document(of: "web")
        try catalog.document(VirtualAddress.kind, "web", String(decoding: address.body, as: UTF8.self))
        catalog.peer = TestPeer(catalog)
        for line in try CompatibilityList.read(.name) {
            for name in try Self.names(of: line.name) {
                let answer = try await catalog.ask(
                    name, name.hasSuffix(".arpa.") ? .ptr : name == "consul." ? .soa : .a)
                #expect(line.isOffered ? !answer.answers.isEmpty : answer.isUnknown, "\(name)")
            }
        }
    }
}
