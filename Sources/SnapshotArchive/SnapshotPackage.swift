import ClusterAPI
import Cryptography
import Gzip
import NIOCore
import Synchronization
import Units

/// Returns the pieces of a large file one by one, and nil at the end. Only one task may call it.
package typealias ByteSource = @Sendable () async throws -> ByteBuffer?

/// A backup in Consul's format: a gzipped tar archive of `meta.json`, `state.bin` and `SHA256SUMS`. Here `state.bin` is
/// a SQLite file.
package enum SnapshotPackage {
    static let state = "state.bin"

    /// - Parameter size: the number of bytes in the stream.
    package static func packed(_ bytes: @escaping ByteSource, size: Int, index: UInt64, term: UInt64) -> ByteSource {
        let packer = Packer(bytes, size: size, index: index, term: term)
        return { try await packer.next() }
    }

    /// Packs a state that is in memory.
    package static func packed(_ state: [UInt8]) async throws -> [UInt8] {
        let left = Mutex<ByteBuffer?>(ByteBuffer(bytes: state))
        let archive = self.packed({ left.withLock { $0.take() } }, size: state.count, index: 0, term: 0)
        var bytes: [UInt8] = []
        while let piece = try await archive() { bytes += piece.readableBytesView }
        return bytes
    }

    /// Returns only the state. Data that is not in gzip format is returned unchanged, because it may be the SQLite file itself.
    package static func unpacked(_ bytes: @escaping ByteSource) -> ByteSource {
        let unpacker = Unpacker(bytes)
        return { try await unpacker.next() }
    }

    static func refusal(_ text: String) -> ClusterError {
        .refused(status: 400, text: "the backup can't be used: \(text)")
    }
}

private actor Packer {
    private let source: ByteSource
    private let size: Int
    private let meta: [UInt8]
    private var hash = SHA256()
    private var seen = 0
    private var output: GzipWriter?
    private var isAtEnd = false
    private let time = SystemClock.wallTime() / 1_000_000_000

    init(_ source: @escaping ByteSource, size: Int, index: UInt64, term: UInt64) {
        self.source = source
        self.size = size
        // The servers' addresses are not included, because a restore does not use them.
        self.meta = Array(
            (#"{"Version":1,"ID":"\#(term)-\#(index)-\#(SystemClock.wallTime() / 1_000_000)","Index":\#(index),"Term":\#(term),"#
                + #""Peers":null,"Configuration":{"Servers":[]},"ConfigurationIndex":0,"Size":\#(size)}"#).utf8)
    }

    func next() async throws -> ByteBuffer? {
        while !self.isAtEnd {
            let ready = try await self.advance()
            if ready.readableBytes > 0 { return ready }
        }
        return nil
    }

    private func advance() async throws -> ByteBuffer {
        guard let output else {
            guard let output = GzipWriter() else { throw ClusterError.overloaded(leaderOnly: false) }
            self.output = output
            let state = Tar.header(SnapshotPackage.state, size: self.size, at: self.time)
            return output.write(Tar.entry("meta.json", self.meta, at: self.time) + state)
        }
        if let piece = try await self.source() {
            let bytes = Array(piece.readableBytesView)
            self.hash.update(bytes)
            self.seen += bytes.count
            return output.write(bytes)
        }
        guard self.seen == self.size else {
            throw ClusterError.refused(status: 500, text: "the backup has \(self.seen) bytes instead of \(self.size)")
        }
        self.isAtEnd = true
        let sums = [("meta.json", SHA256.hash(self.meta)), (SnapshotPackage.state, self.hash.finalize())]
            .map { name, hash in
                hash.bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() + "  \(name)\n"
            }
        let last = Tar.entry("SHA256SUMS", Array(sums.joined().utf8), at: self.time) + Tar.end
        return output.write(Tar.padding(after: self.size) + last, isLast: true)
    }
}

private actor Unpacker {
    private enum Place {
        case start
        /// The data are not compressed and are passed on unchanged.
        case bare
        case header([UInt8])
        case content(left: Int, padding: Int, isState: Bool)
    }

    private let source: ByteSource
    private var input: GzipReader?
    private var place = Place.start
    private var unpacked: ArraySlice<UInt8> = []
    /// The first bytes, while there are too few to determine the format.
    private var beginning: [UInt8] = []
    private var hasState = false

    init(_ source: @escaping ByteSource) { self.source = source }

    func next() async throws -> ByteBuffer? {
        while true {
            if case .bare = self.place { return try await self.source() }
            if !self.unpacked.isEmpty {
                if let piece = try self.take() { return ByteBuffer(bytes: piece) }
                continue
            }
            guard try await self.fill() else {
                if !self.hasState { throw SnapshotPackage.refusal("it has no \(SnapshotPackage.state)") }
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
                let isState = entry.isFile && entry.name == SnapshotPackage.state
                self.hasState = self.hasState || isState
                self.place = .content(
                    left: entry.size, padding: Tar.padding(after: entry.size).count, isState: isState)
            }
            return nil
        case .content(let left, let padding, let isState):
            let piece = self.unpacked.prefix(left)
            self.unpacked = self.unpacked.dropFirst(piece.count)
            if left > piece.count {
                self.place = .content(left: left - piece.count, padding: padding, isState: isState)
            } else {
                let skipped = min(padding, self.unpacked.count)
                self.unpacked = self.unpacked.dropFirst(skipped)
                self.place =
                    skipped == padding ? .header([]) : .content(left: 0, padding: padding - skipped, isState: false)
            }
            return isState && !piece.isEmpty ? piece : nil
        }
    }
}
