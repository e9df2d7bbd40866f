import APIModel
import DNSCodec
import MeshPolicy
import Registry
import Units

extension ResponderWork {
    mutating func answerService(_ name: String, tag: String?, port: String?) {
        let isLocation = self.question.type == .srv
        let wanted = tag?.lowercased()
        let (service, tag) = (ByteKey(name.utf8.map(Self.folded)), wanted.map { ByteKey($0) })
        let portKey: ByteKey? = port.map { ByteKey($0) }
        let prepared = self.prepared(
            isLocation
                ? .locations(service: service, tag: tag, port: portKey)
                : .addresses(service: service, tag: tag, port: portKey)
        ) { $0.prepare(name, tag: wanted, port: port, isLocation: isLocation) }
        self.answer(prepared, timeToLive: self.settings.timeToLive(ofService: name))
    }

    /// Answers a question of this type with the instances.
    mutating func answer(_ prepared: PreparedAnswer, timeToLive: UInt32) {
        guard prepared.isThere else {
            self.concludeUnknown()
            return
        }
        self.isChoice = true
        self.keepsOrder = prepared.isSorted
        if self.question.type == .srv {
            self.answerLocations(prepared.items, timeToLive: timeToLive)
        } else if self.asksAddresses || self.question.type == .cname {
            self.answerAddresses(prepared.items, timeToLive: timeToLive)
        }
        self.concludeEmpty()
    }

    /// `grpc.port.web.service.consul.` is the port `grpc` of `web`.
    private static let portSuffix = ".port"

    /// This is more records than a message of 64 KiB can hold. Adding more would only take time.
    private static let maximumAdditional = 4096

    private static func folded(_ byte: UInt8) -> UInt8 {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
    }

    /// Adds one A or AAAA record per address. An instance whose address is a host name becomes a CNAME. A CNAME must be
    /// the only record, so it is used only if no other instance has an IP address.
    private mutating func answerAddresses(_ items: [PreparedAnswer.Item], timeToLive: UInt32) {
        let type = self.question.type
        let questions = AddressQuestions(type)
        let wanted = items.indices.filter { place in
            guard items[place].questions.contains(questions) else { return false }
            let own = items[place].data.type
            return (own == .a || own == .aaaa) && (type == own || type == .any)
        }
        var limit = Int.max
        if self.settings.addressRecordLimit > 0 { limit = self.settings.addressRecordLimit }
        self.appendChosen(wanted, of: items, limit: limit, timeToLive: timeToLive)
        let areAliases = items.allSatisfy { $0.host != nil || !$0.questions.contains(questions) }
        if areAliases {
            let aliases = items.indices.filter {
                items[$0].questions.contains(questions) && items[$0].host != self.question.name
            }
            self.appendChosen(aliases, of: items, limit: 1, timeToLive: timeToLive)
        }
    }

    /// Adds one SRV record per target and port (RFC 2782), and the targets' addresses to the additional section.
    private mutating func answerLocations(_ items: [PreparedAnswer.Item], timeToLive: UInt32) {
        for place in self.appendChosen(Array(items.indices), of: items, limit: .max, timeToLive: timeToLive) {
            let item = items[place]
            // Add an address for each location, even if several locations have the same address. Consul does this, too.
            // HAProxy assigns each address record to only one location, and the others would stay without an address.
            self.additional += item.additional
            if let host = item.host, self.additional.count < Self.maximumAdditional { self.addHost(host) }
        }
    }

    /// Appends as many items as allowed, in a random order for this answer. It shuffles their positions, because copying a
    /// hundred items takes longer than all other work for an answer with three.
    /// - Returns: the positions of the appended items.
    @discardableResult private mutating func appendChosen(
        _ places: [Int], of items: [PreparedAnswer.Item], limit: Int, timeToLive: UInt32
    ) -> ArraySlice<Int> {
        let most = min(limit, self.isPlainUDP ? self.settings.udpAnswerLimit : .max)
        let chosen = self.keepsOrder ? places.prefix(most) : self.order.choose(most, of: places)
        // Leave out items that certainly don't fit. The encoder cuts off the rest.
        var room = self.room
        let taken = chosen.prefix { place in
            defer {
                room -= items[place].data.leastSize
                for record in items[place].additional where record.data.type != .txt { room -= record.data.leastSize }
            }
            return room > 0
        }
        if taken.count < min(limit, places.count) { self.wasLimited = true }
        self.answers += taken.map {
            DNSRecord(name: self.question.name, timeToLive: timeToLive, data: items[$0].data)
        }
        return taken
    }

    // MARK: - Cached answers

    /// Returns the answer from the cache, or creates it. A cached answer is valid for all names of a service. But if an
    /// instance's host name is the name in the question, the alias would refer to itself. In this case the answer is
    /// created anew.
    func prepared(_ kind: AnswerCache.Key.Kind, make: (ResponderWork) -> PreparedAnswer) -> PreparedAnswer {
        let prepared = self.cached(kind, make: make)
        guard prepared.hasHosts, prepared.items.contains(where: { $0.host == self.question.name }) else {
            return prepared
        }
        var work = self
        work.isCircular = true
        return make(work)
    }

    private func cached(_ kind: AnswerCache.Key.Kind, make: (ResponderWork) -> PreparedAnswer) -> PreparedAnswer {
        // The cache would miss a change of the query, which is not among the rows.
        if self.asker.local != nil { return make(self) }
        var key = AnswerCache.Key(kind: kind, domain: self.domain)
        (key.datacenter, key.isTranslated) = (self.place?.name, self.translates)
        let prepared: PreparedAnswer = self.cache.answer(key, for: self.asker, in: self.registry) {
            var work: ResponderWork = self
            let hidden: HiddenRows = .init()
            work.asker.hidden = hidden
            var made: PreparedAnswer = make(work)
            made.hidesRows = hidden.areSome
            return made
        }
        if prepared.hidesRows { self.asker.hidden?.note() }
        return prepared
    }

    /// - Parameter tag: in lower case. Nil means that there is no filter. `grpc.port` also means the port `grpc`.
    private func prepare(_ name: String, tag: String?, port: String?, isLocation: Bool) -> PreparedAnswer {
        let portInTag: String? = tag.flatMap {
            $0.hasSuffix(Self.portSuffix) ? String($0.dropLast(Self.portSuffix.count)) : nil
        }
        let instances = self.lookup(service: name).compactMap { instance -> ServiceHealth? in
            if instance.status == .critical { return nil }
            if self.settings.onlyPassing && instance.status != .passing { return nil }
            if port == nil, let found = portInTag.flatMap(instance.at(port:)) { return found }
            if let tag, !instance.service.tags.contains(where: { $0.lowercased().utf8.elementsEqual(tag.utf8) }) {
                return nil
            }
            guard let port else { return instance }
            return instance.at(port: port)
        }
        return self.prepareNearest(
            instances, isLocation: isLocation, timeToLive: self.settings.timeToLive(ofService: name))
    }

    /// Prefers near instances. If none of them has an address of a family, the nearest ones with such an address answer for it.
    func prepareNearest(_ instances: [ServiceHealth], isLocation: Bool, timeToLive: UInt32) -> PreparedAnswer {
        let near: [ServiceHealth] = self.nearest(instances)
        var prepared: PreparedAnswer = self.prepare(near, isLocation: isLocation, timeToLive: timeToLive)
        if isLocation || prepared.hasHosts || near.count == instances.count { return prepared }
        for family: AddressQuestions in [.v4, .v6] {
            func fits(_ item: PreparedAnswer.Item) -> Bool {
                item.questions.contains(family) && item.data.type == (family == .v4 ? .a : .aaaa)
            }
            if prepared.items.contains(where: fits) { continue }
            let others: [ServiceHealth] = instances.filter { self.addresses(of: $0).contains { fits($0.1) } }
            prepared.items += self.prepare(self.nearest(others), isLocation: false, timeToLive: timeToLive).items
                .filter(fits).map { PreparedAnswer.Item(data: $0.data, questions: family, host: nil) }
        }
        return prepared
    }

    /// The instances in the preferred zone, or else those in its region, or else all.
    private func nearest(_ instances: [ServiceHealth]) -> [ServiceHealth] {
        guard self.settings.prefersLocality, let own = self.settings.locality else { return instances }
        return Nearness(region: own.region, zone: own.zone).tiers(of: instances) { $0.service.localityJSON }
            .first { !$0.isEmpty } ?? []
    }

    func prepare(_ instances: [ServiceHealth], isLocation: Bool, timeToLive: UInt32) -> PreparedAnswer {
        var prepared = PreparedAnswer(isThere: !instances.isEmpty)
        var places: [DNSRecordData: Int] = [:]
        for instance in instances {
            let made =
                isLocation ? self.locations(of: instance, timeToLive: timeToLive) : self.addresses(of: instance)
            for (identity, item) in made {
                if let place = places[identity] {
                    prepared.items[place].questions.formUnion(item.questions)
                } else {
                    places[identity] = prepared.items.count
                    prepared.items.append(item)
                    if item.host != nil { prepared.hasHosts = true }
                }
            }
        }
        return prepared
    }

    /// Returns one item for all questions, unless the instance has different addresses for IPv4 and IPv6.
    private func addresses(of instance: ServiceHealth) -> [(DNSRecordData, PreparedAnswer.Item)] {
        let text = self.address(of: instance, accepting: .either)
        if text == self.address(of: instance, accepting: .v4), text == self.address(of: instance, accepting: .v6) {
            return self.address(text, for: .all).map { [$0] } ?? []
        }
        let each: [AddressQuestions] = [.v4, .v6, .either]
        return each.compactMap { self.address(self.address(of: instance, accepting: $0), for: $0) }
    }

    private func address(_ text: String, for questions: AddressQuestions) -> (DNSRecordData, PreparedAnswer.Item)? {
        let data: DNSRecordData
        var host: DNSName?
        switch IPAddress(unmapping: text) {
        case .v4(let bytes)?: data = .a(bytes)
        case .v6(let bytes)?: data = .aaaa(bytes)
        case nil:
            guard let target = self.hostName(text) else { return nil }
            data = .cname(target)
            host = target
        }
        return (data, PreparedAnswer.Item(data: data, questions: questions, host: host))
    }

    /// The SRV data of an instance, if its target has a name. The target is the node's name, the host name, or, if the
    /// instance's address differs from the node's, a name that contains the address. The node's metadata is added under
    /// the node's name.
    private func locations(
        of instance: ServiceHealth, timeToLive: UInt32
    ) -> [(DNSRecordData, PreparedAnswer.Item)] {
        let own = self.ownAddress(of: instance, accepting: .either)
        let text = own.isEmpty ? self.address(of: instance.node, accepting: .either) : own
        let isNodes = own.isEmpty && text == instance.node.address
        let nodeName = self.name(of: instance.node)
        let target: DNSName
        var host: DNSName?
        var additional: [DNSRecord] = []
        if let address = IPAddress(unmapping: text) {
            let byAddress = self.name(of: address, datacenter: self.datacenter(of: instance.node))
            guard let name = isNodes ? nodeName ?? byAddress : byAddress else { return [] }
            target = name
            additional = self.anyAddressRecord(text, name: name, timeToLive: timeToLive).map { [$0] } ?? []
        } else {
            guard let name = self.hostName(text) else { return [] }
            target = name
            host = name
        }
        if self.settings.nodeMetaInAdditional, let nodeName {
            additional += self.metaRecords(instance.node, name: nodeName)
        }
        let port = UInt16(clamping: instance.service.translated(if: self.translates).port)
        let data = DNSRecordData.srv(
            DNSServiceLocation(priority: 1, weight: self.weight(of: instance), port: port, target: target))
        // The same target and port with different weights is still one location.
        let identity = DNSRecordData.srv(DNSServiceLocation(priority: 1, weight: 0, port: port, target: target))
        return [(identity, PreparedAnswer.Item(data: data, additional: additional, host: host))]
    }

    /// A passing weight of 0 means that the registration gave no weights, so both count as 1. Critical instances are
    /// returned only by queries that ignore their checks.
    private func weight(of instance: ServiceHealth) -> UInt16 {
        switch instance.status {
        case .passing: UInt16(clamping: max(instance.service.weightPassing, 1))
        case .warning: instance.service.weightPassing == 0 ? 1 : UInt16(clamping: instance.service.weightWarning)
        case .critical: 0
        }
    }
}

extension ServiceHealth {
    /// Nil if the instance has no port of this name, which is in lower case.
    fileprivate func at(port name: String) -> ServiceHealth? {
        guard let known = self.service.ports.first(where: { $0.name.lowercased() == name }) else { return nil }
        var instance: ServiceHealth = self
        instance.service.port = known.port
        // A tagged address has only the default port.
        for place in instance.service.taggedAddresses.indices { instance.service.taggedAddresses[place].port = 0 }
        return instance
    }
}
