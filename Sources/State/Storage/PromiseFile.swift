import Units

/// What this server has acknowledged, in a file separate from the log: "I have acknowledged entries up to this index,
/// and this is my term and vote". The file has two slots of 4 KiB that are written in turn, so a torn write leaves the
/// other slot intact.
///
/// If the log has less than the promise, data is lost. SQLite does not report this: it silently drops everything after a
/// damaged frame of its write-ahead log, and a restored old backup looks intact. The promise may be older than the log, because
/// it is written about once a second and with every vote. It is never newer, because it is lowered before the log is truncated.
struct Promise: Equatable {
    /// The sequence number rises with each write.
    var sequence: UInt64 = 0
    var index: LogIndex = .zero
    var term: Term = .zero
    /// The link of the hash chain at `index`.
    var chain: Chain = .start
    /// The second copy of the hard state.
    var hardTerm: Term = .zero
    var vote: NodeID?
    var commitHint: LogIndex = .zero
    /// Set while this server may not vote, because it has less than it acknowledged.
    var quarantinedUntil: LogIndex?
    var node: String = ""
    var cluster: String = ""

    static let format: UInt32 = 1
    static let slotBytes = 4096
    private static let magic: UInt64 = 0x5345_5241_4950_524D
    /// The size of magic number, format and checksum.
    private static let headBytes = 16

    /// True for a new file: nothing has been promised yet.
    var isBlank: Bool {
        self.index == .zero && self.hardTerm == .zero && self.quarantinedUntil == nil && self.node.isEmpty
    }

    func encoded() -> [UInt8] {
        var body = ByteWriter()
        body.put(self.sequence)
        body.put(self.index.rawValue)
        body.put(self.term.rawValue)
        body.put(raw: self.chain.bytes)
        body.put(self.hardTerm.rawValue)
        body.put(UInt8(self.vote == nil ? 0 : 1))
        body.put(self.vote?.rawValue ?? 0)
        body.put(self.commitHint.rawValue)
        body.put(UInt8(self.quarantinedUntil == nil ? 0 : 1))
        body.put(self.quarantinedUntil?.rawValue ?? 0)
        body.put(self.node)
        body.put(self.cluster)
        invariant(body.bytes.count <= Self.slotBytes - Self.headBytes, "promise of \(body.bytes.count) bytes")
        body.bytes += [UInt8](repeating: 0, count: Self.slotBytes - Self.headBytes - body.bytes.count)
        var slot = ByteWriter()
        slot.put(Self.magic)
        slot.put(Self.format)
        slot.put(CRC32C.checksum(body.bytes))
        slot.put(raw: body.bytes)
        invariant(
            Self.decode(slot.bytes) == .valid(self),
            "promise \(self.sequence) of entry \(self.index) can't be read back")
        return slot.bytes
    }

    enum Slot: Equatable {
        case valid(Promise)
        case damaged
        case newer(Int)
    }

    static func decode(_ bytes: [UInt8]) -> Slot {
        var head = ByteReader(bytes)
        guard bytes.count == Self.slotBytes, head.read(UInt64.self) == Self.magic, let format = head.read(UInt32.self),
            let checksum = head.read(UInt32.self)
        else { return .damaged }
        let body = Array(bytes[Self.headBytes...])
        guard CRC32C.checksum(body) == checksum else { return .damaged }
        if format > Self.format { return .newer(Int(format)) }
        var reader = ByteReader(body)
        guard let sequence = reader.read(UInt64.self), let index = reader.read(UInt64.self),
            let term = reader.read(UInt64.self), let chain = reader.read(count: Chain.byteCount).flatMap({ Chain($0) }),
            let hardTerm = reader.read(UInt64.self), let hasVote = reader.read(UInt8.self),
            let vote = reader.read(UInt64.self), let commitHint = reader.read(UInt64.self),
            let isQuarantined = reader.read(UInt8.self), let quarantine = reader.read(UInt64.self),
            let node = reader.takeText(), let cluster = reader.takeText()
        else { return .damaged }
        return .valid(
            Promise(
                sequence: sequence, index: LogIndex(index), term: Term(term), chain: chain, hardTerm: Term(hardTerm),
                vote: hasVote == 1 ? NodeID(vote) : nil, commitHint: LogIndex(commitHint),
                quarantinedUntil: isQuarantined == 1 ? LogIndex(quarantine) : nil, node: node, cluster: cluster))
    }
}

/// Reads and writes the file `promise`.
struct PromiseFile {
    let path: String
    let fileSystem: any FileSystem

    enum Content: Equatable {
        case absent
        case promise(Promise)
        /// Neither slot is readable.
        case damaged
    }

    func read() throws(StorageError) -> Content {
        guard try self.fileSystem.size(self.path) != nil else { return .absent }
        var newest: Promise?
        for slot in 0..<2 {
            let offset = UInt64(slot * Promise.slotBytes)
            switch Promise.decode(try self.fileSystem.read(self.path, at: offset, count: Promise.slotBytes)) {
            case .damaged: break
            case .newer(let format):
                throw .newerFormat(file: self.path, found: format, supported: Int(Promise.format))
            case .valid(let promise):
                if promise.sequence >= newest?.sequence ?? 0 { newest = promise }
            }
        }
        return newest.map { .promise($0) } ?? .damaged
    }

    /// Creates the file again. Both slots get their disk space, so later writes need none. The file and its name are
    /// durable when this returns.
    func create(_ promise: Promise) throws(StorageError) {
        let blank = [UInt8](repeating: 0, count: Promise.slotBytes)
        let own = Int(promise.sequence % 2)
        try self.fileSystem.write(self.path, at: UInt64((1 - own) * Promise.slotBytes), blank)
        try self.fileSystem.write(self.path, at: UInt64(own * Promise.slotBytes), promise.encoded())
        try self.fileSystem.sync(self.path)
        try self.fileSystem.syncDirectory(parentDirectory(self.path))
    }

    /// Overwrites the older slot; durable when this returns.
    func write(_ promise: Promise) throws(StorageError) {
        let slot = promise.sequence % 2
        try self.fileSystem.write(self.path, at: slot * UInt64(Promise.slotBytes), promise.encoded())
        try self.fileSystem.sync(self.path)
    }
}
