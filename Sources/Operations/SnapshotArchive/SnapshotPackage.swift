import ClusterAPI
import Cryptography
import Gzip
import NIOCore
import Synchronization
import Units

/// Returns the pieces of a large file one by one, and nil at the end. Only one task may call it.
public typealias ByteSource = @Sendable () async throws -> ByteBuffer?

/// A backup in Consul's format: a gzipped tar archive of `meta.json`, `state.bin` and `SHA256SUMS`. In Serai's own,
/// `state.bin` is a SQLite file.
public enum SnapshotPackage {
    static let state = "state.bin"

    /// - Parameter size: the number of bytes in the stream.
    public static func packed(_ bytes: @escaping ByteSource, size: Int, index: UInt64, term: UInt64) -> ByteSource {
        let packer = Packer(bytes, size: size, index: index, term: term)
        return { try await packer.next() }
    }

    /// Packs a state that is in memory.
    public static func packed(_ state: [UInt8]) async throws -> [UInt8] {
        let left = Mutex<ByteBuffer?>(ByteBuffer(bytes: state))
        let archive = self.packed({ left.withLock { $0.take() } }, size: state.count, index: 0, term: 0)
        var bytes: [UInt8] = []
        while let piece = try await archive() { bytes += piece.readableBytesView }
        return bytes
    }

    /// Returns only the state. Data that is not in gzip format is returned unchanged, because it may be the SQLite file itself.
    public static func unpacked(_ bytes: @escaping ByteSource) -> ByteSource {
        let unpacker = Unpacker(bytes)
        return { try await unpacker.next() }
    }

    /// Gives a piece that was read already, and then the rest. Nil as the first one ends the source.
    public static func pieces(_ first: ByteBuffer?, then rest: @escaping ByteSource) -> ByteSource {
        let left = Mutex<ByteBuffer?>(first)
        return {
            if let piece = left.withLock({ $0.take() }) { return piece }
            return first == nil ? nil : try await rest()
        }
    }

    /// A line of `SHA256SUMS`, without its end.
    static func sum(_ hash: SHA256.Digest, of name: String) -> String {
        hash.bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() + "  \(name)"
    }

    public static func refusal(_ text: String) -> ClusterError {
        .refused(.invalid, "the backup can't be used: \(text)")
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
            throw ClusterError.refused(.failed, "the backup has \(self.seen) bytes instead of \(self.size)")
        }
        self.isAtEnd = true
        let sums = [("meta.json", SHA256.hash(self.meta)), (SnapshotPackage.state, self.hash.finalize())]
            .map { name, hash in SnapshotPackage.sum(hash, of: name) + "\n" }
        let last = Tar.entry("SHA256SUMS", Array(sums.joined().utf8), at: self.time) + Tar.end
        return output.write(Tar.padding(after: self.size) + last, isLast: true)
    }
}
