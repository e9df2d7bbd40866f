import AccessPolicy
import Foundation
import JSON
import Terminal
import Testing
import Units
import serai

/// What `serai acl dry-run` makes of the agent's answer.
@Suite struct ClosingPlanTests {
    /// Names that would do something in a shell, in HCL or in a terminal.
    private static let evil = "x'; touch bad; '\n}\noperator = \"write\" $(touch bad)"

    private static func row(_ fields: [String: JSONValue]) -> JSONValue {
        let own: [String: JSONValue] = [
            "Way": .string("http"), "Resource": .string("key"), "Access": .string("read"), "Match": .string("name"),
            "Name": .string("a"), "Count": .number("3"), "Last": .string("2026-12-20T18:00:00Z"),
        ]
        return .object(own.merging(fields) { $1 }.map { JSONValue.Field(name: $0.key, value: $0.value) })
    }

    private static let answer = DryRunAnswer(
        AccessObject([
            "Rights": .number("9"), "NotRecorded": .number("0"), "SilentNodes": .array([.string("old-1")]),
            "Refusals": .array([
                row(["Node": .string("n1"), "Name": .string(evil)]),
                row(["Node": .string("n1"), "Access": .string("write")]),
                row(["Node": .string("n1"), "Address": .string("10.0.0.7"), "Services": .array([.string(evil)])]),
                row(["Node": .string("n2"), "Address": .string("10.0.0.7"), "Name": .string("b")]),
                row(["AccessorID": .string("986193b5-0000-4000-8000-000000000001"), "Description": .string(evil)]),
                row(["Way": .string("dns"), "Node": .string("n1"), "Resource": .string("service")]),
                row([
                    "Way": .string("dns"), "Node": .string("n2"), "Resource": .string("node"), "Match": .string("all"),
                ]),
            ]),
        ]))

    @Test("Each client address, each node's programs, each token and DNS get a policy")
    func parts() {
        let plan = ClosingPlan(Self.answer.refusals, isForEverybody: false, taken: ["dns"])
        #expect(
            plan.parts.map(\.name) == ["client-10-0-0-7", "dns-2", "programs-on-n1", "used-by-986193b5"])
        #expect(plan.parts[0].plan.rules.rules.count == 2)
        #expect(plan.parts[1].text.contains("node_prefix \"\" {\n  policy = \"read\"\n}"))
    }

    @Test("With -anonymous, one policy stands for everything without a token")
    func everybody() {
        let plan = ClosingPlan(Self.answer.refusals, isForEverybody: true, taken: [])
        #expect(plan.parts.map(\.name) == ["used-by-986193b5", "without-token"])
        #expect(plan.script.contains("acl token update -id anonymous -append-policy-name without-token"))
    }

    @Test("The script runs its commands once, and nothing that stands in a name")
    func script() throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let plan = ClosingPlan(Self.answer.refusals, isForEverybody: false, taken: [])
        try plan.write(to: folder + "/plan")
        #expect(throws: CommandFailure.self) { try plan.write(to: folder + "/plan") }
        // Stands for serai: notes its arguments, and knows no policy.
        let stub = folder + "/stub"
        try Data("#!/bin/sh\necho \"$@\" >>\"$0.log\"\n[ \"$3\" != read ]\n".utf8).write(to: URL(fileURLWithPath: stub))
        try FileManager.default.setAttributes([.posixPermissions: 0o700], ofItemAtPath: stub)
        for _ in 0..<2 {
            let process = Process()
            process.executableURL = URL(fileURLWithPath: folder + "/plan/apply")
            process.environment = ["SERAI": stub, "PATH": "/usr/bin:/bin"]
            process.currentDirectoryURL = URL(fileURLWithPath: folder)
            process.standardOutput = FileHandle.nullDevice
            try process.run()
            process.waitUntilExit()
            #expect(process.terminationStatus == 0)
        }
        let calls = try String(contentsOfFile: stub + ".log", encoding: .utf8).split(separator: "\n")
        #expect(calls.count { $0.hasPrefix("acl token create") } == 3)
        #expect(calls.count { $0.hasPrefix("acl policy create") } == 8)
        #expect(calls.count { $0.hasPrefix("acl token update -id 986193b5-") } == 2)
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder).sorted() == ["plan", "stub", "stub.log"])
        let tokens = try FileManager.default.contentsOfDirectory(atPath: folder + "/plan/tokens").sorted()
        #expect(tokens == ["client-10-0-0-7.token", "dns.token", "programs-on-n1.token"])
        for part in plan.parts { #expect(!part.text.contains("\noperator"), "\(part.text)") }
    }

    @Test("The list names who would be refused what, and what is not known")
    func text() {
        let text = Self.answer.text(since: "24h")
        #expect(text.contains("token 986193b5 (x'; touch bad"))
        #expect(text.contains("DNS on n2") && text.contains("10.0.0.7 at n1"))
        // No name breaks its line.
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(lines.count == 2 + 1 + Self.answer.refusals.count + 2)
        #expect(Self.answer.warnings.count == 1 && Self.answer.warnings[0].contains("old-1"))
        let none = DryRunAnswer(AccessObject(["Rights": .number("9")]))
        #expect(none.text(since: "1h").contains("would refuse nothing of the last 1h (9 permissions in use)"))
        let young = DryRunAnswer(AccessObject(["CoversPeriod": .bool(false), "RecordedSince": .string("noon")]))
        #expect(none.warnings.isEmpty && young.warnings.first?.contains("has begun its record at noon") == true)
    }
}
