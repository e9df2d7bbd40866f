import ClusterAPI
import Cryptography
import Gzip
import NIOCore

/// Gives the state in an archive piece by piece. It throws in place of the end if a checksum is wrong.
public actor Unpacker {
    private enum Place {
        case start
        /// The data are not compressed and are passed on unchanged.
        case bare
        case header([UInt8])
        case content(left: Int, padding: Int, name: String)
    }

    private let source: ByteSource
    private var input: GzipReader?
    private var place = Place.start
    private var unpacked: ArraySlice<UInt8> = []
    /// The first bytes, while there are too few to determine the format.
    private var beginning: [UInt8] = []
    private var hasState = false

    private var hash = SHA256()
    /// The small files beside the state, by their names.
    private var others: [String: [UInt8]] = [:]

    private static let meta = "meta.json"
    private static let sums = "SHA256SUMS"
    private static let largestOther = 1 << 20

    public init(_ source: @escaping ByteSource) { self.source = source }

    /// False for a state without an archive.
    public var isArchive: Bool { self.input != nil }

    /// `meta.json`, after the end of the state. Nil if the archive has no checksum for it.
    public var description: [UInt8]? { self.others[Self.sums] == nil ? nil : self.others[Self.meta] }

    private func verify() throws {
        if !self.hasState { throw SnapshotPackage.refusal("it has no \(SnapshotPackage.state)") }
        if case .content(1..., _, _) = self.place { throw SnapshotPackage.refusal("it is incomplete") }
        guard let sums = self.others[Self.sums] else { return }
        let lines = String(decoding: sums, as: UTF8.self).split(whereSeparator: \.isNewline)
        let found = [
            (Self.meta, SHA256.hash(self.others[Self.meta] ?? [])), (SnapshotPackage.state, self.hash.finalize()),
        ]
        for (name, hash) in found where !lines.contains(SnapshotPackage.sum(hash, of: name)[...]) {
            throw SnapshotPackage.refusal("it is damaged: the SHA-256 of its \(name) is wrong")
        }
    }

    public func next() async throws -> ByteBuffer? {
        while true {
            if case .bare = self.place { return try await self.source() }
            if !self.unpacked.isEmpty {
                if let piece = try self.take() { return ByteBuffer(bytes: piece) }
                continue
            }
            guard try await self.fill() else {
                try self.verify()
                return nil
            }
            if case .bare = self.place, !self.unpacked.isEmpty {
                defer { self.unpacked = [] }
                return ByteBuffer(bytes: self.unpacked)
            }
        }
    }

    /// Returns false at the end.
    private func fill() async throws -> Bool {
        do throws(GzipReader.Damaged) {
            if let more = try self.input?.next() {
                self.unpacked = more[...]
                return true
            }
        } catch {
            throw SnapshotPackage.refusal("it is damaged")
        }
        if self.input?.isAtEnd == true { return false }
        guard let piece = try await self.source() else {
            if case .start = self.place {
                // There are almost no data. The reader of the result reports the error.
                self.place = .bare
                self.unpacked = self.beginning[...]
                return true
            }
            throw SnapshotPackage.refusal("it is incomplete")
        }
        let bytes = self.beginning + Array(piece.readableBytesView)
        self.beginning = []
        if case .start = self.place {
            if bytes == [0x1F] || bytes.isEmpty {
                self.beginning = bytes
                return true
            }
            guard bytes.starts(with: [0x1F, 0x8B]) else {
                self.place = .bare
                self.unpacked = bytes[...]
                return true
            }
            guard let input = GzipReader() else { throw ClusterError.overloaded(leaderOnly: false) }
            self.input = input
            self.place = .header([])
        }
        self.input?.feed(bytes)
        return true
    }

    /// Returns the part of the unpacked bytes that belongs to the state.
    private func take() throws -> ArraySlice<UInt8>? {
        switch self.place {
        case .start, .bare: return nil
        case .header(let before):
            let header = before + self.unpacked.prefix(Tar.blockBytes - before.count)
            self.unpacked = self.unpacked.dropFirst(header.count - before.count)
            if header.count < Tar.blockBytes {
                self.place = .header(header)
            } else if header.allSatisfy({ $0 == 0 }) {
                self.place = .header([])
            } else {
                guard let entry = Tar.Entry(header: header[...]) else {
                    throw SnapshotPackage.refusal("it is not a tar archive")
                }
                // `tar -C FOLDER .` puts this before each name.
                let name = entry.isFile ? String(entry.name.trimmingPrefix("./")) : ""
                self.hasState = self.hasState || name == SnapshotPackage.state
                if [Self.meta, Self.sums].contains(name), entry.size <= Self.largestOther { self.others[name] = [] }
                let isKept = name == SnapshotPackage.state || entry.size <= Self.largestOther
                self.place = .content(
                    left: entry.size, padding: Tar.padding(after: entry.size).count, name: isKept ? name : "")
            }
            return nil
        case .content(let left, let padding, let name):
            let piece = self.unpacked.prefix(left)
            self.unpacked = self.unpacked.dropFirst(piece.count)
            if left > piece.count {
                self.place = .content(left: left - piece.count, padding: padding, name: name)
            } else {
                let skipped = min(padding, self.unpacked.count)
                self.unpacked = self.unpacked.dropFirst(skipped)
                self.place =
                    skipped == padding ? .header([]) : .content(left: 0, padding: padding - skipped, name: "")
            }
            self.others[name]?.append(contentsOf: piece)
            guard name == SnapshotPackage.state, !piece.isEmpty else { return nil }
            piece.withUnsafeBytes { self.hash.update($0) }
            return piece
        }
    }
}
