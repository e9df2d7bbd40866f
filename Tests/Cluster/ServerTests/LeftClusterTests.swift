import Foundation
import Server
import Testing

@Suite struct LeftClusterTests {
    @Test func onlyAMissingFileIsIgnored() throws {
        let directory: String = NSTemporaryDirectory() + "serai-left-" + UUID().uuidString
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func makeFolder(_ name: String) throws {
            try FileManager.default.createDirectory(atPath: "\(directory)/\(name)", withIntermediateDirectories: true)
        }
        try makeFolder("raft.left-1")
        try makeFolder("raft.left-2")
        for name in ["raft.left-1/leaving", "raft.left-3.tar"] {
            try "ours\nserver-2:8300".write(toFile: "\(directory)/\(name)", atomically: false, encoding: .utf8)
        }
        let left = try LeftCluster("ours", in: directory)
        #expect(left.addresses == ["server-2:8300"])

        // Not even root can read a folder as a file.
        try makeFolder("raft.left-2/leaving")
        #expect(throws: (any Error).self) { try LeftCluster("ours", in: directory) }
    }
}
