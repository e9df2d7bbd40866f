import Agent
import AgentConfig
import Foundation
import HTTPAPI
import LocalAgent
import TestSupport
import Testing
import Units

/// Tests the PID file and the log file, how long a node looks for servers, and which clients it serves.
@Suite struct ProcessTests {
    @Test func aFullLogFileIsPutAsideAndTheOldestAreRemoved() throws {
        let contents = try withFiles(["serai-1.log": "old", "serai-notes.log": "kept"]) { folder in
            var settings = LogFileSettings()
            settings.path = folder + "/serai.log"
            settings.rotateBytes = 4
            settings.maximumFiles = 2
            let file = try LogFile(settings)
            for line in ["one\n", "two\n", "six\n", "ten\n"] { file.write(Array(line.utf8)) { "\($0) missed" } }
            file.close()
            let names = try FileManager.default.contentsOfDirectory(atPath: folder).sorted()
            return try names.map { try String(contentsOfFile: "\(folder)/\($0)", encoding: .utf8) }
        }
        #expect(contents == ["two\n", "six\n", "kept", "ten\n"])
    }

    @Test func aLogFileThatCannotBeOpenedIsRefused() {
        var settings = LogFileSettings()
        settings.path = "/nowhere/at/all.log"
        #expect(throws: AgentFailure.self) { _ = try LogFile(settings) }
    }

    @Test func theProcessIsNamedInItsFileUntilItEnds() throws {
        try withFiles([:]) { folder in
            let path = folder + "/pid"
            let file = try PIDFile(path)
            let text = try String(contentsOfFile: path, encoding: .utf8)
            #expect(text == "\(ProcessInfo.processInfo.processIdentifier)")
            file.remove()
            #expect(!FileManager.default.fileExists(atPath: path))
        }
        #expect(throws: AgentFailure.self) { _ = try PIDFile("/nowhere/pid") }
    }

    @Test(.timeLimit(.minutes(1))) func aNodeThatFindsNoServerInItsTimeIsEnded() async throws {
        let nodes = try TestNodes()
        for name in ["agent-1", "server-1"] {
            try await nodes.start(name) { configuration in
                configuration.retryMax = 2
                configuration.retryInterval = .milliseconds(200)
            }
        }
        while nodes.fatal.all.count < 2 { try await Task.sleep(nanoseconds: 50_000_000) }
        await nodes.end()
        #expect(nodes.fatal.all.allSatisfy { $0.contains("no server was found within 0.4 s") }, "\(nodes.fatal.all)")
    }

    @Test func fromElsewhereOnlyReadingIsAllowed() async throws {
        try await TestNodes.with(expect: 1) { nodes in
            try await nodes.start("server-1") { configuration in
                configuration.allowWriteFrom = ["10.0.0.0/8"]
                configuration.taggedAddresses = ["rack": "10.9.9.9", "lan": "10.9.9.9"]
            }
            let refused = try await nodes.put("server-1", "/v1/kv/a", "1")
            #expect(refused.status == 403 && refused.text == "Access is restricted")
            let lan = "\"lan\":\"\(nodes.address("server-1"))\""
            try await nodes.eventually("addresses", "server-1", "/v1/catalog/nodes") {
                $0.text.contains(#""rack":"10.9.9.9""#) && $0.text.contains(lan)
            }
        }
    }
}
