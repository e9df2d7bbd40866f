import ClusterAPI
import Units

/// The differences that are on their way in parts. Small frames bound what a peer's connections hold in memory.
struct Parcels: Sendable {
    static let partBytes: Int = 256 << 10
    static let frameBytes = ByteCount(Self.partBytes + 4096)

    private var outgoing: [(id: String, rest: ArraySlice<UInt8>, used: Instant)] = []
    private var incoming: [UInt8] = []
    private var count: UInt64 = 0

    /// The first part, and the id of the rest, if there is one. Seven servers can ask at a time.
    mutating func send(_ bytes: ArraySlice<UInt8>, now: Instant) -> (part: ArraySlice<UInt8>, rest: String?) {
        if bytes.count <= Self.partBytes { return (bytes, nil) }
        self.count += 1
        self.outgoing = self.outgoing.suffix(6) + [(String(self.count), bytes.dropFirst(Self.partBytes), now)]
        return (bytes.prefix(Self.partBytes), String(self.count))
    }

    mutating func removeUnused(at now: Instant) { self.outgoing.removeAll { now.since($0.used) > .seconds(30) } }

    mutating func rest(_ id: String) -> ArraySlice<UInt8>? {
        self.outgoing.firstIndex { $0.id == id }.map { self.outgoing.remove(at: $0).rest }
    }

    /// The offset 0 starts anew.
    /// - Returns: the whole difference with its last part, and nil before.
    mutating func receive(_ part: some Collection<UInt8>, at offset: Int?, isLast: Bool) -> Result<
        [UInt8]?, ClusterError
    > {
        var bytes: [UInt8] = exchange(&self.incoming, with: [])
        if offset == 0 { bytes = [] }
        guard offset == bytes.count, bytes.count + part.count <= ExportSet.bytesMax + 1024,
            isLast || part.count == Self.partBytes
        else {
            return .failure(
                .refused(.invalid, "the exported services were refused: a part is missing, or they exceed 12 MiB"))
        }
        bytes += part
        if !isLast { self.incoming = bytes }
        return .success(isLast ? bytes : nil)
    }
}
