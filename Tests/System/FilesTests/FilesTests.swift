import Files
import Foundation
import Testing

@Suite final class FilesTests {
    let folder = NSTemporaryDirectory() + "/files-" + UUID().uuidString

    init() throws { try FileManager.default.createDirectory(atPath: self.folder, withIntermediateDirectories: true) }
    deinit { try? FileManager.default.removeItem(atPath: self.folder) }

    @Test func aReplacedFileHasItsModeAndLeavesNothingBehind() throws {
        let path = self.folder + "/a"
        try OpenFile(writing: path + ".tmp", mustBeNew: true).write([9, 9, 9])
        for bytes in [[1, 2], [3]] as [[UInt8]] {
            try OpenFile.replace(path, by: bytes, via: path + ".tmp", mode: 0o666)
        }
        let file = try OpenFile(reading: path)
        #expect(try file.readToEnd() == [3] && file.mode == 0o666 && Folder.names(in: self.folder) == ["a"])
    }

    @Test func aFailedReplacementLeavesNothingBehind() throws {
        mkdir(self.folder + "/a", 0o700)
        let failure = #expect(throws: FileFailure.self) {
            try OpenFile.replace(self.folder + "/a", by: [1], via: self.folder + "/b")
        }
        #expect(failure?.code == EISDIR && (try? Folder.names(in: self.folder)) == ["a"])
    }

    @Test func aReadKeepsItsLimitAndDoesNotWaitForAPipe() throws {
        let path = self.folder + "/a"
        try OpenFile(writing: path, mustBeNew: true).write([UInt8](repeating: 7, count: 70_000))
        #expect(try OpenFile(reading: path).readToEnd(atMost: 70_000).count == 70_000)
        #expect(try OpenFile(reading: path).read(upTo: 5, at: 69_997) == [7, 7, 7])
        #expect(
            #expect(throws: FileFailure.self) { try OpenFile(reading: path).readToEnd(atMost: 69_999) }?.code == EFBIG)
        mkfifo(self.folder + "/pipe", 0o600)
        let pipe = try OpenFile(reading: self.folder + "/pipe", waits: false)
        #expect(try pipe.readToEnd().isEmpty && pipe.size == nil)
    }

    @Test func aListingThatFailsIsNoShortList() throws {
        let failure = #expect(throws: FileFailure.self) {
            try Folder.names(in: "/data") {
                errno = EIO
                return nil
            }
        }
        #expect(failure?.text == "readdir /data: input/output error")
        #expect(try Folder.names(in: "/data") { nil } == [])
    }

    @Test func rotationRemovesOnlyItsOwnOldestFiles() throws {
        let files = RotatedFiles(self.folder + "/audit.json")
        for name in ["audit-2024.json", "audit-notes.json"] {
            try OpenFile(writing: self.folder + "/" + name, mustBeNew: true).write([1])
        }
        for time in 1...3 as ClosedRange<UInt64> {
            try OpenFile(appending: files.path, mode: 0o600).write([1])
            try files.rotate(at: 1_700_000_000_000_000_000 + time)
        }
        files.removeOlder(keeping: 1)
        #expect(
            try Folder.names(in: self.folder) == [
                "audit-1700000000000000003.json", "audit-2024.json", "audit-notes.json",
            ])
    }
}
