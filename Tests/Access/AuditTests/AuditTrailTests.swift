import Audit
import Foundation
import Logging
import Synchronization
import Testing
import Units

/// Real files in a folder of their own.
@Suite struct AuditTrailTests {
    private final class Folder: Sendable {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("audit-" + UUID().uuidString).path
        init() throws { try FileManager.default.createDirectory(atPath: self.path, withIntermediateDirectories: true) }
        deinit { try? FileManager.default.removeItem(atPath: self.path) }

        var settings: AuditSettings {
            var settings = AuditSettings()
            settings.path = self.path + "/audit.json"
            return settings
        }

        /// Oldest first.
        var files: [String] {
            let names = (try? FileManager.default.contentsOfDirectory(atPath: self.path)) ?? []
            return names.sorted().map { self.path + "/" + $0 }
        }

        func bytes(_ path: String) -> [UInt8] { [UInt8](FileManager.default.contents(atPath: path) ?? Data()) }

        func verify() -> AuditVerifier {
            var verifier = AuditVerifier()
            for file in self.files {
                verifier.begin(file: file)
                for line in self.bytes(file).split(separator: UInt8(ascii: "\n")) { verifier.add(line) }
            }
            verifier.end()
            return verifier
        }
    }

    private let folder: Folder
    private let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })

    init() throws { self.folder = try Folder() }

    private func trail(_ settings: AuditSettings) throws -> AuditTrail {
        try AuditTrail(settings, node: "n1", logger: self.logger)
    }

    private static func event(_ name: Int) -> AuditEvent {
        AuditEvent(.http, .done, action: "PUT /v1/kv/", resource: "k\(name)")
    }

    @Test func theChainGoesOnAcrossRotatedFilesAndRestarts() throws {
        var settings = self.folder.settings
        settings.rotateBytes = 2_000
        for start in 0..<3 {
            let trail = try self.trail(settings)
            for number in 0..<30 {
                let isWritten = DispatchSemaphore(value: 0)
                trail.write(Self.event(start * 100 + number)) { _ in isWritten.signal() }
                #expect(isWritten.wait(timeout: .now() + 40) == .success)
            }
            trail.close()
        }
        let found = self.folder.verify()
        #expect(found.findings.isEmpty && found.remarks.isEmpty)
        #expect(found.lineCount == 96 && found.last?.number == 96 && self.folder.files.count > 9)
        let mode = try FileManager.default.attributesOfItem(atPath: settings.path)[.posixPermissions] as? Int
        #expect(mode == 0o600)
    }

    @Test func onlyTheCurrentFileIsOpen() throws {
        var settings = self.folder.settings
        settings.rotateBytes = 1
        func openFiles() throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
                .compactMap { try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)") }
                .filter { $0.hasPrefix((settings.path as NSString).deletingLastPathComponent + "/") }
        }
        let trail = try self.trail(settings)
        for number in 0..<4 {
            let isWritten = DispatchSemaphore(value: 0)
            trail.write(Self.event(number)) { _ in isWritten.signal() }
            #expect(isWritten.wait(timeout: .now() + 40) == .success)
        }
        // The next file may be prepared at this moment.
        #expect(try !openFiles().contains(self.folder.files[0]))
        trail.close()
        #expect(try openFiles() == [])
    }

    @Test func onlySoManyOldFilesAreKept() throws {
        var settings = self.folder.settings
        (settings.rotateBytes, settings.maximumFiles) = (1, 2)
        for number in 0..<5 {
            let trail = try self.trail(settings)
            trail.write(Self.event(number))
            trail.close()
        }
        let found = self.folder.verify()
        #expect(found.isIntact && self.folder.files.count == 3 && (found.first?.number ?? 0) > 1)
    }

    @Test func aTornLineStaysAndTheNextStartExplainsIt() throws {
        let settings = self.folder.settings
        let first = try self.trail(settings)
        first.write(Self.event(1))
        first.close()
        let whole = self.folder.bytes(settings.path)
        try Data(whole + Array("{\"number\":4,\"time".utf8)).write(to: URL(fileURLWithPath: settings.path))
        let second = try self.trail(settings)
        second.write(Self.event(2))
        second.close()
        let found = self.folder.verify()
        #expect(found.isIntact && found.lineCount == 6 && found.remarks.map(\.line) == [4])
    }

    @Test func twoAgentsCantWriteToOneFileAndAForeignFileStays() throws {
        let first = try self.trail(self.folder.settings)
        #expect(throws: AuditFailure.self) { try self.trail(self.folder.settings) }
        first.close()
        var other = self.folder.settings
        other.path = self.folder.path + "/other"
        try Data("hello\n".utf8).write(to: URL(fileURLWithPath: other.path))
        #expect(throws: AuditFailure.self) { try self.trail(other) }
        #expect(self.folder.bytes(other.path) == Array("hello\n".utf8))
    }

    @Test func refusalsLeaveTheLastPlacesToChanges() throws {
        var settings = self.folder.settings
        settings.isEnforced = true
        let trail = try self.trail(settings)
        for _ in 0..<768 { try trail.admit() }
        let dropped = Atomic(false)
        trail.write(AuditEvent(.http, .refused, action: "GET")) { dropped.store(!$0, ordering: .relaxed) }
        for _ in 0..<256 { try trail.admit() }
        trail.close()
        #expect(dropped.load(ordering: .relaxed) == true)
    }

    @Test func inEnforcedModeAChangeHasItsPlaceOrIsRefused() throws {
        var settings = self.folder.settings
        settings.isEnforced = true
        let trail = try self.trail(settings)
        var admitted = 0
        do throws(AuditFailure) {
            while admitted < 100_000 {
                try trail.admit()
                admitted += 1
            }
        } catch {
            #expect("\(error)" == "the change was not made: too many lines are waiting for the audit file on n1")
        }
        #expect(admitted == 1_024)
        let written = Atomic(0)
        for number in 0..<admitted {
            trail.write(Self.event(number), isAdmitted: true) { if $0 { written.wrappingAdd(1, ordering: .relaxed) } }
        }
        trail.close()
        #expect(written.load(ordering: .relaxed) == 1_024)
        #expect(self.folder.verify().lineCount == 1_026)
    }
}
