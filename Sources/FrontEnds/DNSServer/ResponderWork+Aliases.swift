import DNSCodec
import Registry
import Units

// Follows aliases. Names in our domains are looked up here, and the others are left to the recursors.

extension ResponderWork {
    /// The maximum length of a chain of aliases. Cycles end there, too.
    static let maximumDepth = 3
    /// The maximum number of host names in one answer that recursors are asked about.
    static let maximumExternalNames = 8

    /// Appends the records that the aliases in the answer refer to.
    mutating func followAliases() {
        // A question for CNAME gets only the alias (RFC 1034 §3.6.2).
        if self.question.type == .cname { return }
        for record in self.answers {
            guard case .cname(let target) = record.data else { continue }
            if self.settings.zone(of: target) == nil {
                if self.aliases.count < Self.maximumExternalNames, !self.aliases.contains(target) {
                    self.aliases.append(target)
                }
            } else if let inner = self.inner(target, type: self.question.type) {
                // In a cycle, the same aliases appear again.
                self.answers += inner.answers.filter { Self.isAddressOrAlias($0) && !self.answers.contains($0) }
                self.aliases += inner.aliases
                self.wasLimited = self.wasLimited || inner.wasLimited
            }
        }
    }

    /// Adds the addresses of an SRV record's host to the additional section.
    mutating func addHost(_ target: DNSName) {
        if self.settings.zone(of: target) == nil {
            if self.hosts.count < Self.maximumExternalNames, !self.hosts.contains(target) { self.hosts.append(target) }
        } else if let inner = self.inner(target, type: .any) {
            self.addAdditional(inner.answers.filter(Self.isAddressOrAlias))
            // If an alias refers to a name outside our domains, ask for its address as if it were the host.
            for name in inner.aliases where self.hosts.count < Self.maximumExternalNames && !self.hosts.contains(name) {
                self.hosts.append(name)
            }
        }
    }

    /// The answer to another question about our own domains. Nil if there is none, or if the maximum depth is reached.
    private mutating func inner(_ name: DNSName, type: DNSRecordType) -> ResponderWork? {
        if self.depth >= Self.maximumDepth { return nil }
        self.hasFollowed = true
        var work = ResponderWork(
            settings: self.settings, view: self.view, cache: self.cache,
            question: DNSQuestion(name: name, type: type), isPlainUDP: self.isPlainUDP, room: self.room,
            asker: self.asker, order: self.order, wallTime: self.wallTime)
        work.depth = self.depth + 1
        if let place { work.asker.caller = place.homeCaller }
        work.run()
        self.need = self.need ?? work.need
        self.order = work.order
        return work.code == .noError ? work : nil
    }

    private static func isAddressOrAlias(_ record: DNSRecord) -> Bool {
        switch record.data {
        case .a, .aaaa, .cname: true
        case .ns, .soa, .ptr, .txt, .srv, .other: false
        }
    }
}
