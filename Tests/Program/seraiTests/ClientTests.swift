import Files
import Foundation
import HCL
import HTTPAPI
import Processes
import SnapshotArchive
import Terminal
import Testing
import serai

@Suite("The agent that is asked")
struct ClientTests {
    @Test("A flag goes before SERAI_…, which goes before CONSUL_…; empty ones say nothing")
    func precedence() {
        let both = CommandEnvironment(["CONSUL_CACERT": "consul", "SERAI_CACERT": "serai", "CONSUL_CAPATH": ""])
        #expect(both.value("given", or: "CACERT") == "given")
        #expect(both.value("", or: "CACERT") == "serai")
        #expect(both.value(nil, or: "CAPATH") == nil)
        #expect(CommandEnvironment(["CONSUL_CACERT": "consul"])["CACERT"] == "consul")
    }

    @Test func aTruthThatIsNoneIsAnError() throws {
        #expect(try CommandEnvironment(["CONSUL_HTTP_SSL": "t"]).truth("HTTP_SSL") == true)
        #expect(try CommandEnvironment([:]).truth("HTTP_SSL") == nil)
        #expect(throws: (any Error).self) { try CommandEnvironment(["SERAI_HTTP_SSL": "yes"]).truth("HTTP_SSL") }
    }
}

@Suite("Service definitions in files")
struct ServiceFileTests {
    @Test(
        "HCL and JSON say the same, and the user's own keys stay as they are",
        arguments: [
            ("web.hcl", "service {\n name = \"web\"\n enable_tag_override = true\n meta { a_b = \"c\" }\n}"),
            (
                "web.json",
                #"{"services": [{"name": "web", "enable_tag_override": true, "meta": {"a_b": "c"}}]}"#
            ),
        ])
    func bothSyntaxes(file: String, text: String) throws {
        let found = try ServiceFile.definitions(Array(text.utf8), file: file)
        #expect(found.map(\.json) == [#"{"EnableTagOverride":true,"Meta":{"a_b":"c"},"Name":"web"}"#])
        #expect(found[0].text(ofField: "name") == "web")
    }

    @Test(
        "What is no service definition is refused",
        arguments: ["{}", #"{"server": true}"#, #"{"service": 1}"#, "{", "service = "])
    func refused(text: String) {
        #expect(throws: (any Error).self) { try ServiceFile.definitions(Array(text.utf8), file: "x.json") }
    }

    @Test func aCheckBesideItsServiceGoesWithIt() throws {
        func read(_ fields: String) throws -> [String] {
            let text: String = "service {\n name = \"web\"\n id = \"w1\"\n}\ncheck {\n name = \"up\"\n \(fields)\n}"
            return try ServiceFile.definitions(Array(text.utf8), file: "web.hcl").map(\.json)
        }
        #expect(
            try read(#"service_id = "w1""#) == [#"{"Checks":[{"CheckID":"up","Name":"up"}],"ID":"w1","Name":"web"}"#])
        for other in ["", #"service_id = "web""#] { #expect(throws: (any Error).self) { try read(other) } }
    }

    @Test func aMisspeltKeyIsNamed() {
        do {
            _ = try ServiceFile.definitions(Array(#"{"service": {"name": "web", "prot": 80}}"#.utf8), file: "x.json")
            Issue.record("it was taken")
        } catch {
            #expect("\(error)".contains("x.json:1:29: invalid config key service.prot"))
        }
    }

    @Test func aFolderIsReadInTheOrderOfItsNames() throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("services-" + UUID().uuidString)
        try FileManager.default.createDirectory(
            at: folder.appendingPathComponent("d.json"), withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let files = [
            "b.json": #"{"service": {"name": "second"}}"#, "a.hcl": "service { name = \"first\" }",
            "c.txt": "neither", "agent.json": #"{"server": true}"#,
        ]
        for (name, text) in files { try Data(text.utf8).write(to: folder.appendingPathComponent(name)) }
        let found = try ServiceFile.definitions(folder.path)
        #expect(found.map { $0.text(ofField: "name") } == ["first", "second"])
    }

    @Test func aPipeIsReadToItsEnd() throws {
        var ends: [Int32] = [-1, -1]
        try #require(pipe(&ends) == 0)
        defer { close(ends[0]) }
        #expect(OpenFile.write(Array("service { name = \"web\" }".utf8), to: ends[1]) == nil)
        close(ends[1])
        #expect(try ServiceFile.definitions("/dev/fd/\(ends[0])").count == 1)
    }
}

@Suite("Archives")
struct ArchiveTests {
    @Test(arguments: [0, 1, 511, 512, 70_000])
    func tarAndGzipReadWhatWasWritten(size: Int) throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("archive-" + UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let bytes = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31) }
        let file = folder.appendingPathComponent("x.tar.gz")
        let files = [(name: "d/a.bin", bytes: bytes), (name: "d/b.txt", bytes: Array("hi".utf8))]
        try Data(Tar.gzip(files, at: 1_700_000_000)).write(to: file)
        #expect(try Program(["tar", "xzf", file.path, "-C", folder.path]).runBlocking().ending == .code(0))
        #expect(try Array(Data(contentsOf: folder.appendingPathComponent("d/a.bin"))) == bytes)
        #expect(try String(contentsOf: folder.appendingPathComponent("d/b.txt"), encoding: .utf8) == "hi")
    }
}

@Suite("Standard output")
struct OutputTests {
    @Test func whatCanNotBeWrittenIsTold() throws {
        let full = open("/dev/full", O_WRONLY)
        defer { close(full) }
        #expect(OpenFile.write(Array("x".utf8), to: full) == ENOSPC)
        _ = signal(SIGPIPE, SIG_IGN)
        var ends: [Int32] = [-1, -1]
        try #require(pipe(&ends) == 0)
        close(ends[0])
        #expect(OpenFile.write(Array("x".utf8), to: ends[1]) == EPIPE)
        close(ends[1])
    }

    @Test func aReaderThatIsSlowGetsAllOfIt() throws {
        var ends: [Int32] = [-1, -1]
        try #require(pipe(&ends) == 0)
        let (input, output) = (ends[0], ends[1])
        _ = fcntl(output, F_SETFL, O_NONBLOCK)
        let bytes = (0..<500_000).map { UInt8(truncatingIfNeeded: $0) }
        let reader = FileHandle(fileDescriptor: input, closeOnDealloc: true)
        Thread.detachNewThread {
            #expect(OpenFile.write(bytes, to: output) == nil)
            close(output)
        }
        #expect(try reader.readToEnd().map { Array($0) } == bytes)
    }
}

@Suite("Sessions of locks")
struct RenewalTests {
    @Test(
        "A session that can't be renewed counts as lost when its TTL is over, and not later",
        arguments: [10, 11, 15, 60, 86_400])
    func lostAtTheEndOfItsTTL(seconds: Int) {
        let start = ContinuousClock.now
        var plan = RenewalPlan(ttl: .seconds(seconds), good: start)
        var now = start
        var tries = 0
        while true {
            now = plan.next(after: now)
            guard let timeLimit = plan.timeLimit(at: now) else { break }
            // Each attempt takes its maximum time.
            now += timeLimit
            plan.failed()
            tries += 1
        }
        #expect(now == start + .seconds(seconds) && tries >= 2)
        plan.renewed(at: now)
        #expect(plan.next(after: now) == now + .seconds(seconds) / 3 && plan.timeLimit(at: now) == .seconds(4))
    }
}
