extension DNSWriter {
    /// Writes a message that does not fit as a whole. An answer is written together with the addresses of the host that
    /// it names, or not at all, because some clients do not ask for missing addresses. The other sections are written
    /// only if all answers fit.
    mutating func writeWhatFits(_ message: DNSMessage, room: Int) throws(DNSCodecError) -> Counts {
        var counts = Counts()
        self.append(Array(repeating: 0, count: 12))
        for question in message.questions {
            let mark = self.bytes.count
            self.question(question)
            if self.bytes.count > room {
                self.rollBack(to: mark)
                counts.isCut = true
                return counts
            }
            counts.questions += 1
        }
        var hosts = HostAddresses(message.additional)
        counts.answers = try self.write(message.answers, &hosts, room: room)
        counts.isCut = counts.answers < message.answers.count
        if !counts.isCut {
            counts.authority = try self.write(message.authority, &hosts, room: room)
            counts.isCut = counts.authority < message.authority.count
        }
        self.append(hosts.bytes)
        counts.additional = hosts.taken.count
        if counts.isCut { return counts }
        for (place, record) in message.additional.enumerated() where !hosts.isTaken[place] {
            let mark = self.bytes.count
            try self.record(record)
            if self.bytes.count > room {
                self.rollBack(to: mark)
                break
            }
            counts.additional += 1
        }
        return counts
    }

    /// Writes records up to the first that does not fit together with its host's addresses, and returns their number.
    /// The very first record may be written without the addresses, because that is better than no answer.
    private mutating func write(
        _ records: [DNSRecord], _ hosts: inout HostAddresses, room: Int
    ) throws(DNSCodecError) -> Int {
        for (count, record) in records.enumerated() {
            let mark = self.bytes.count
            let hostsMark = hosts.mark
            try self.record(record)
            try hosts.add(for: record, &self)
            if self.bytes.count + hosts.bytes.count <= room { continue }
            hosts.rollBack(to: hostsMark)
            if count == 0, self.bytes.count + hosts.bytes.count <= room { return 1 }
            self.rollBack(to: mark)
            return count
        }
        return records.count
    }
}

/// The addresses of the hosts that records name. They will be in the additional section.
private struct HostAddresses {
    private let records: [DNSRecord]
    /// The positions of each host's addresses among the additional records.
    private let places: [DNSName: [Int]]
    private(set) var isTaken: [Bool]
    /// The positions of the taken records, in the order of `bytes`.
    private(set) var taken: [Int] = []
    private(set) var bytes: [UInt8] = []

    struct Mark {
        fileprivate let taken: Int
        fileprivate let bytes: Int
    }

    var mark: Mark { Mark(taken: self.taken.count, bytes: self.bytes.count) }

    init(_ records: [DNSRecord]) {
        self.records = records
        let addresses = records.indices.filter { [.a, .aaaa, .cname].contains(records[$0].data.type) }
        self.places = Dictionary(grouping: addresses) { records[$0].name }
        self.isTaken = Array(repeating: false, count: records.count)
    }

    /// Adds the addresses of the host that a record names. Aliases are followed.
    mutating func add(for record: DNSRecord, _ writer: inout DNSWriter) throws(DNSCodecError) {
        var name: DNSName?
        switch record.data {
        case .srv(let location): name = location.target
        case .ns(let host): name = host
        case .a, .aaaa, .cname, .soa, .ptr, .txt, .other: break
        }
        while let host = name {
            name = nil
            // If an address occurs several times, each copy belongs to a different record.
            var own: Set<DNSRecordData> = []
            for place in self.places[host] ?? [] where !self.isTaken[place] {
                let address = self.records[place]
                guard own.insert(address.data).inserted else { continue }
                self.isTaken[place] = true
                self.taken.append(place)
                self.bytes += try writer.detached(address)
                if case .cname(let target) = address.data { name = target }
            }
        }
    }

    mutating func rollBack(to mark: Mark) {
        for place in self.taken[mark.taken...] { self.isTaken[place] = false }
        self.taken.removeSubrange(mark.taken...)
        self.bytes.removeSubrange(mark.bytes...)
    }
}
