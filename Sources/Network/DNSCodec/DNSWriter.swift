/// Writes a message with name compression (RFC 1035 §4.1.4). Pointers only refer to earlier positions, so the last
/// record can be removed again.
struct DNSWriter {
    private(set) var bytes: [UInt8] = []
    private var endings = NameEndings()
    /// False: all names are written in full.
    private let compresses: Bool
    /// False while a record is written whose final position is unknown, so that no pointer refers to it.
    private var remembers = true

    /// The number of records in each section of the message.
    struct Counts {
        var questions = 0
        var answers = 0
        var authority = 0
        var additional = 0
        /// True when an answer or an authority record did not fit.
        var isCut = false
    }

    private init(compresses: Bool = true) {
        self.compresses = compresses
        self.bytes.reserveCapacity(512)
    }

    static func write(
        _ message: DNSMessage, limit: Int, compressing: Bool, marksChoice: Bool
    ) throws(DNSCodecError) -> [UInt8] {
        let extensionBytes =
            try message.extension.map { (value) throws(DNSCodecError) in
                try DNSWriter.optRecord(value, responseCode: message.responseCode)
            } ?? []
        let room = limit - extensionBytes.count
        var writer = DNSWriter(compresses: compressing)
        var counts: Counts
        if let whole = try writer.writeWhole(message, room: room) {
            counts = whole
        } else {
            writer = DNSWriter(compresses: compressing)
            counts = try writer.writeWhatFits(message, room: room)
        }
        writer.bytes.append(contentsOf: extensionBytes)
        if !extensionBytes.isEmpty { counts.additional += 1 }
        let isMarked = counts.isCut && (marksChoice || counts.answers == 0)
        writer.header(message, truncated: message.truncated || isMarked, counts: counts)
        return writer.bytes
    }

    /// Nil as soon as a record does not fit.
    private mutating func writeWhole(_ message: DNSMessage, room: Int) throws(DNSCodecError) -> Counts? {
        var least = 0
        for section in [message.answers, message.authority, message.additional] {
            for record in section { least += record.data.leastSize }
            if least > room { return nil }
        }
        self.bytes.append(contentsOf: repeatElement(0, count: 12))
        for question in message.questions {
            self.question(question)
            if self.bytes.count > room { return nil }
        }
        for section in [message.answers, message.authority, message.additional] {
            for record in section {
                try self.record(record)
                if self.bytes.count > room { return nil }
            }
        }
        return Counts(
            questions: message.questions.count, answers: message.answers.count, authority: message.authority.count,
            additional: message.additional.count)
    }

    private mutating func header(_ message: DNSMessage, truncated: Bool, counts: Counts) {
        var flags: UInt16 = 0
        if message.isResponse { flags |= 0x8000 }
        flags |= UInt16(message.opcode & 0xF) << 11
        if message.authoritative { flags |= 0x0400 }
        if truncated { flags |= 0x0200 }
        if message.recursionDesired { flags |= 0x0100 }
        if message.recursionAvailable { flags |= 0x0080 }
        if message.authenticData { flags |= 0x0020 }
        if message.checkingDisabled { flags |= 0x0010 }
        flags |= message.responseCode.rawValue & 0xF
        // A message of 64 KiB can't contain more records than a counter can hold.
        let sections = [counts.questions, counts.answers, counts.authority, counts.additional]
        var position = 0
        for value in [message.id, flags] + sections.map({ UInt16(clamping: $0) }) {
            self.bytes[position] = UInt8(value >> 8)
            self.bytes[position + 1] = UInt8(value & 0xFF)
            position += 2
        }
    }

    mutating func question(_ question: DNSQuestion) {
        self.name(question.name, compressed: true)
        self.uint16(question.type.rawValue)
        self.uint16(question.class.rawValue)
    }

    mutating func record(_ record: DNSRecord) throws(DNSCodecError) {
        self.name(record.name, compressed: true)
        self.uint16(record.data.type.rawValue)
        self.uint16(record.class.rawValue)
        self.uint32(record.timeToLive)
        let lengthAt = self.bytes.count
        self.uint16(0)
        try self.data(record.data)
        let length = self.bytes.count - lengthAt - 2
        guard length <= 65_535 else { throw .valueTooLarge(field: "\(record.data.type) data") }
        self.bytes[lengthAt] = UInt8(length >> 8)
        self.bytes[lengthAt + 1] = UInt8(length & 0xFF)
    }

    /// Encodes a record whose final position is unknown. It may contain pointers to the message, but nothing will point to it.
    mutating func detached(_ record: DNSRecord) throws(DNSCodecError) -> [UInt8] {
        let mark = self.bytes.count
        self.remembers = false
        defer {
            self.remembers = true
            self.rollBack(to: mark)
        }
        try self.record(record)
        return Array(self.bytes[mark...])
    }

    mutating func append(_ bytes: [UInt8]) { self.bytes.append(contentsOf: bytes) }

    /// Removes everything after the mark. Stored name positions after the mark may remain. That is safe: only detached
    /// records follow a removal, and their names are never stored.
    mutating func rollBack(to mark: Int) { self.bytes.removeSubrange(mark...) }

    private mutating func data(_ data: DNSRecordData) throws(DNSCodecError) {
        switch data {
        case .a(let address):
            guard address.count == 4 else { throw .valueTooLarge(field: "A address") }
            self.bytes.append(contentsOf: address)
        case .aaaa(let address):
            guard address.count == 16 else { throw .valueTooLarge(field: "AAAA address") }
            self.bytes.append(contentsOf: address)
        case .cname(let name), .ns(let name), .ptr(let name):
            self.name(name, compressed: true)
        case .soa(let value):
            self.name(value.primary, compressed: true)
            self.name(value.mailbox, compressed: true)
            for number in [value.serial, value.refresh, value.retry, value.expire, value.minimum] {
                self.uint32(number)
            }
        case .txt(let strings):
            guard !strings.isEmpty else { throw .valueTooLarge(field: "TXT without a string") }
            for string in strings {
                guard let length = UInt8(exactly: string.count) else { throw .valueTooLarge(field: "TXT string") }
                self.bytes.append(length)
                self.bytes.append(contentsOf: string)
            }
        case .srv(let value):
            self.uint16(value.priority)
            self.uint16(value.weight)
            self.uint16(value.port)
            // RFC 2782: the target is not compressed.
            self.name(value.target, compressed: false)
        case .other(let type, let bytes):
            // The OPT record belongs into `DNSMessage.extension`.
            guard type != .opt else { throw .badOPT }
            self.bytes.append(contentsOf: bytes)
        }
    }

    private static func optRecord(
        _ value: DNSExtension, responseCode: DNSResponseCode
    ) throws(DNSCodecError) -> [UInt8] {
        var writer = DNSWriter()
        writer.bytes.append(0)
        writer.uint16(DNSRecordType.opt.rawValue)
        writer.uint16(value.payloadSize)
        writer.bytes.append(UInt8(truncatingIfNeeded: responseCode.rawValue >> 4))
        writer.bytes.append(value.version)
        writer.uint16(value.dnssecOK ? 0x8000 : 0)
        let length = value.options.reduce(0) { $0 + 4 + $1.data.count }
        // The options must leave room in the smallest message. Reject longer ones instead of truncating them.
        guard length <= 256 else { throw .valueTooLarge(field: "OPT options") }
        writer.uint16(UInt16(length))
        for option in value.options {
            writer.uint16(option.code)
            writer.uint16(UInt16(option.data.count))
            writer.bytes.append(contentsOf: option.data)
        }
        return writer.bytes
    }

    /// Writes the labels up to the longest ending that the message already contains, then a pointer to that ending.
    private mutating func name(_ name: DNSName, compressed: Bool) {
        guard self.compresses else {
            self.bytes.append(contentsOf: name.wire)
            self.bytes.append(0)
            return
        }
        var position = 0
        while position < name.wire.count {
            let hash = NameEndings.hash(name.wire, from: position)
            if let offset = self.endings.find(name.wire, from: position, hash, in: self.bytes) {
                if compressed {
                    self.uint16(0xC000 | UInt16(offset))
                    return
                }
            } else if self.remembers {
                self.endings.add(hash, at: self.bytes.count)
            }
            let next = position + 1 + Int(name.wire[position])
            self.bytes.append(contentsOf: name.wire[position..<next])
            position = next
        }
        self.bytes.append(0)
    }

    private mutating func uint16(_ value: UInt16) {
        self.bytes.append(UInt8(value >> 8))
        self.bytes.append(UInt8(value & 0xFF))
    }

    private mutating func uint32(_ value: UInt32) {
        self.uint16(UInt16(value >> 16))
        self.uint16(UInt16(value & 0xFFFF))
    }
}
