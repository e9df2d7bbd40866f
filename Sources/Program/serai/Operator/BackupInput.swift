import ConsulImport
import Files
import NIOCore
import SnapshotArchive
import Synchronization
import Terminal
import WebClient

/// A backup in a file, which is read piece by piece and as often as needed.
struct BackupInput: Sendable {
    private let file: OpenFile
    let size: Int

    private static let pieceBytes: Int = 256 * 1024

    private init(_ file: OpenFile, size: Int) {
        (self.file, self.size) = (file, size)
    }

    /// - Parameter path: `-` is standard input. That and other pipes are copied to a temporary file.
    init(path: String) async throws {
        let file: OpenFile = path == "-" ? .standardInput : try OpenFile(reading: path)
        if let size = file.size, path != "-" {
            self.init(file, size: size)
            return
        }
        try await self.init(copying: "Reading the backup") {
            let piece: [UInt8] = try file.read(upTo: Self.pieceBytes)
            return piece.isEmpty ? nil : ByteBuffer(bytes: piece)
        }
    }

    init(copying what: String, _ pieces: ByteSource) async throws {
        self.file = try OpenFile.temporary()
        var progress: TransferProgress = .init(what)
        defer { progress.finish() }
        while let piece = try await pieces() {
            try self.file.write(Array(buffer: piece))
            progress.add(piece.readableBytes)
        }
        self.size = self.file.size ?? 0
    }

    /// Checks a backup of Consul to its end.
    func isOfConsul() async throws -> Bool {
        switch try await BackupContent(reading: self.pieces(showing: nil), seeing: { _ in }) {
        case .consul: true
        case .serai: false
        }
    }

    /// The same as an archive. An agent can forward only bodies up to a certain size.
    func packed() async throws -> BackupInput {
        if try self.file.read(upTo: 2, at: 0) == [0x1F, 0x8B] { return self }
        return try await BackupInput(
            copying: "Compressing",
            SnapshotPackage.packed(self.pieces(showing: nil), size: self.size, index: 0, term: 0))
    }

    /// - Parameter what: begins the line of progress. Nil for none.
    func upload(showing what: String?) -> Upload {
        let progress: Mutex<TransferProgress?> = Mutex(what.map { TransferProgress($0, of: self.size) })
        return Upload(size: self.size) { offset in
            let piece: [UInt8] = try self.file.read(upTo: Self.pieceBytes, at: offset)
            progress.withLock { progress in
                progress?.add(piece.count)
                if offset + piece.count >= self.size { progress?.finish() }
            }
            return piece
        }
    }

    func pieces(showing what: String?) -> ByteSource {
        let upload: Upload = self.upload(showing: what)
        let offset: Mutex<Int> = Mutex(0)
        return {
            let piece: [UInt8] = try offset.withLock { offset in
                let piece: [UInt8] = try upload.read(offset)
                offset += piece.count
                return piece
            }
            return piece.isEmpty ? nil : ByteBuffer(bytes: piece)
        }
    }
}
