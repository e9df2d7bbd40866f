import ClusterAPI
import Foundation
import Gzip
import NIOCore
import Processes
import SnapshotArchive
import Synchronization
import TestSupport
import Testing

private final class Pieces: Sendable {
    private let left: Mutex<[[UInt8]]>

    init(_ bytes: [UInt8], of size: Int) {
        self.left = Mutex(
            stride(from: 0, to: bytes.count, by: size).map { Array(bytes[$0..<min($0 + size, bytes.count)]) })
    }

    var stream: ByteSource {
        { self.left.withLock { $0.isEmpty ? nil : ByteBuffer(bytes: $0.removeFirst()) } }
    }
}

private func all(_ stream: ByteSource) async throws -> [UInt8] {
    var bytes: [UInt8] = []
    while let piece = try await stream() {
        #expect(piece.readableBytes > 0)
        bytes += Array(piece.readableBytesView)
    }
    return bytes
}

struct SnapshotPackageTests {
    private static func bytes(_ count: Int) -> [UInt8] { (0..<count).map { UInt8(truncatingIfNeeded: $0 &* $0 >> 7) } }

    @Test(arguments: [(1, 1), (511, 7), (512, 512), (70_000, 333), (900_000, 262_144)])
    func whatWasPackedComesOutAgain(size: Int, piece: Int) async throws {
        let state = Self.bytes(size)
        let packed = try await all(
            SnapshotPackage.packed(Pieces(state, of: piece).stream, size: size, index: 42, term: 3))
        #expect(packed.starts(with: [0x1F, 0x8B]))
        #expect(try await all(SnapshotPackage.unpacked(Pieces(packed, of: piece).stream)) == state)
    }

    /// Checks the archive, including the checksums that Consul's program verifies.
    @Test func tarAndItsSumsFindItWhole() async throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("package-" + UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let packed = try await all(
            SnapshotPackage.packed(Pieces(Self.bytes(3000), of: 1000).stream, size: 3000, index: 42, term: 3))
        try Data(packed).write(to: folder.appendingPathComponent("a.tgz"))
        let check = Program([
            "/bin/sh", "-c", "cd '\(folder.path)' && tar xzf a.tgz && sha256sum --status -c SHA256SUMS",
        ])
        #expect(try await check.run().ending == .code(0))
        let meta = try JSONSerialization.jsonObject(with: Data(contentsOf: folder.appendingPathComponent("meta.json")))
        #expect((meta as? [String: Any])?["Index"] as? Int == 42)
    }

    @Test func aBareFilePassesAsItIs() async throws {
        for text in ["", "S", "SQLite format 3"] {
            let bytes = Array(text.utf8)
            #expect(try await all(SnapshotPackage.unpacked(Pieces(bytes, of: 4).stream)) == bytes)
        }
    }

    /// The damage lies below gzip, whose checksum would catch it first.
    @Test func aDamagedTarGivesItsStateOrAnError() async throws {
        let state = Self.bytes(700)
        let inflater = try #require(GzipReader())
        inflater.feed(
            try await all(SnapshotPackage.packed(Pieces(state, of: 1000).stream, size: 700, index: 1, term: 1)))
        var tar: [UInt8] = []
        while let piece = try inflater.next() { tar += piece }
        var whole = 0
        for bytes in Mutations(of: [tar], words: ["77777777777", "state.bin", "ustar", "SHA256SUMS"], count: 1000) {
            let packed = Array(try #require(GzipWriter()).write(bytes, isLast: true).readableBytesView)
            do {
                let unpacker = Unpacker(Pieces(packed, of: 100).stream)
                let found = try await all { try await unpacker.next() }
                // An archive may lack its checksums. The state has a hash of its own.
                guard await unpacker.description != nil else { continue }
                #expect(found == state)
                whole += 1
            } catch is ClusterError {}
        }
        #expect(whole > scaled(10))
    }

    @Test func whatIsDamagedOrSomethingElseIsRefused() async throws {
        let packed = try await all(
            SnapshotPackage.packed(Pieces(Self.bytes(3000), of: 1000).stream, size: 3000, index: 1, term: 1))
        var changed = packed
        changed[packed.count / 2] ^= 0x55
        for bytes in [Array(packed.dropLast(30)), changed, Tar.gzip([(name: "other", bytes: [1])], at: 0)] {
            await #expect(throws: ClusterError.self) {
                _ = try await all(SnapshotPackage.unpacked(Pieces(bytes, of: 100).stream))
            }
        }
    }
}
