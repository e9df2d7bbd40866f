import APIModel
import ConsulTakeover
import Foundation
import JSON
import LocalAgent
import Testing
import Units

final class ConsulFolderTests {
    private let path = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path

    deinit { try? FileManager.default.removeItem(atPath: self.path) }

    private func write(_ name: String, _ text: String) throws {
        let file = URL(fileURLWithPath: "\(self.path)/\(name)")
        try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
        try Data(text.utf8).write(to: file)
    }

    private func filled() throws -> ConsulFolder {
        try self.write(
            "services/a",
            """
            {"Token": "t", "Source": "remote", "Service": {"ID": "web-1", "Service": "web", "Port": 80, "Tags": null,
             "Proxy": {"MeshGateway": {}, "Expose": {}}, "Connect": {}, "CreateIndex": 0, "ModifyIndex": 0}}
            """)
        try self.write(
            "checks/b",
            """
            {"Token": "t", "Check": {"CheckID": "port", "Name": "port", "ServiceID": "web-1", "Status": "critical"},
             "ChkType": {"TCP": "localhost:80", "Interval": 5000000000, "Timeout": 0, "TTL": 0, "H2PingUseTLS": false,
              "FailuresBeforeCritical": 3}}
            """)
        return try #require(ConsulFolder(self.path))
    }

    @Test func onlyADirectoryOfConsulCounts() throws {
        try self.write("node-id", "")
        #expect(ConsulFolder(self.path) == nil)
        #expect(try self.filled().own == "\(self.path)/serai")
        try self.write("local.db", "")
        #expect(ConsulFolder(self.path) == nil)
    }

    @Test func aDamagedFileIsNamedAndTheOthersAreRead() throws {
        let folder = try self.filled()
        try self.write("services/cut", #"{"Service": {"#)
        try self.write("services/half.tmp", "")
        var unreadable: [String] = []
        let found = try folder.registrations { unreadable.append($0) }
        #expect(unreadable.count == 1 && unreadable[0].contains("services/cut"))
        #expect(
            found.services.map(\.definition.effectiveID) == ["web-1"] && found.services.first?.definition.token == "t")
        #expect(found.checks.map(\.interval) == [.seconds(5)])
    }

    @Test func theWayBackWritesChangesWithoutTheFieldsOfLaterVersions() throws {
        let folder = try self.filled()
        var changed = try folder.registrations { _ in }
        changed.checks[0].tcp = "localhost:81"
        try folder.write(changed, node: "n")
        #expect(try folder.registrations { Issue.record("\($0)") } == changed)
        #expect(try FileManager.default.contentsOfDirectory(atPath: "\(self.path)/services") == ["a"])
        let name = try #require(try FileManager.default.contentsOfDirectory(atPath: "\(self.path)/checks").first)
        let stored = try JSONValue.parse(
            Array(try Data(contentsOf: URL(fileURLWithPath: "\(self.path)/checks/\(name)"))))
        #expect(stored.fields["ChkType"]?.fields.keys.sorted() == ["FailuresBeforeCritical", "Interval", "TCP"])
        try folder.write(Registrations(), node: "n")
        #expect(try folder.registrations { _ in } == Registrations())
    }

    @Test func aLaterStartOfConsulIsNoticedAndReplacesNothing() throws {
        let folder = try self.filled()
        #expect(folder.needsTakeover)
        try folder.noteTakeover()
        #expect(try !folder.needsTakeover && !folder.hasNewerFiles())
        try FileManager.default.setAttributes([.modificationDate: Date() + 10], ofItemAtPath: "\(self.path)/checks/b")
        #expect(try !folder.needsTakeover && folder.hasNewerFiles())
    }
}
