import AccessPolicy
import ClusterAPI
import DNSCodec
import Registry
import Units

/// The work on one question.
struct ResponderWork {
    let settings: DNSSettings
    /// The state in which each name begins.
    let view: ReadView
    /// The rows of the datacenter that answers.
    var registry: Registry
    let cache: AnswerCache
    let question: DNSQuestion
    /// True for UDP without EDNS. Then the answer limit applies.
    let isPlainUDP: Bool
    /// The maximum size of the answer, in bytes.
    let room: Int
    var asker: DNSAsker
    var order: SplitMix64
    let wallTime: UInt32

    var code = DNSResponseCode.noError
    /// False for names that we are not authoritative for.
    var isOurs = true
    var answers: [DNSRecord] = []
    var authority: [DNSRecord] = []
    var additional: [DNSRecord] = []
    /// The domain in the question: the main one or the alternative.
    var domain: DNSName
    /// True if the catalog does not know the name. Recursors may know it.
    var isForeign = false
    /// True if the instances are already in their final order.
    var keepsOrder = false
    /// True if an instance's host name is the name in the question. Then the address of its node is used.
    var isCircular = false
    /// True if the answers are interchangeable instances.
    var isChoice = false
    /// True if instances were left out.
    var wasLimited = false
    /// Host names outside our domains: `aliases` are targets of CNAME records, and `hosts` are targets of SRV records.
    var aliases: [DNSName] = []
    var hosts: [DNSName] = []
    /// The number of aliases that were followed to this question.
    var depth = 0
    /// True if other names in our domains were looked up for the answer.
    var hasFollowed = false
    /// True if clients at other addresses may get another answer.
    var dependsOnClient = false
    /// A service of the mesh that has no virtual address yet.
    var unaddressed: String?
    /// The other datacenter or the peer that answers, and the caller with its rights here.
    var place: (name: String, homeCaller: Caller)?
    var need: FarNeed?

    init(
        settings: DNSSettings, view: ReadView, cache: AnswerCache, question: DNSQuestion, isPlainUDP: Bool,
        room: Int, asker: DNSAsker, order: SplitMix64, wallTime: UInt32
    ) {
        self.settings = settings
        (self.view, self.registry) = (view, view.registry)
        self.cache = cache
        self.question = question
        self.isPlainUDP = isPlainUDP
        self.room = room
        self.asker = asker
        self.order = order
        self.wallTime = wallTime
        self.domain = settings.domain
    }

    var asksAddresses: Bool { [.a, .aaaa, .any].contains(self.question.type) }

    mutating func run() {
        if let reverse = ReverseName(self.question.name) {
            self.answerReverse(reverse)
            return
        }
        guard let domain = self.settings.zone(of: self.question.name) else {
            self.isOurs = false
            self.isForeign = true
            self.code = .refused
            return
        }
        self.domain = domain
        let labels: [String] = self.question.name.labels(before: domain)
        var target = DNSTarget(labels: labels, datacenter: self.settings.datacenter)
        if case .unknown = target, let far = DNSTarget.far(labels: labels) {
            target = self.enter(far.place, for: far.target)
            if self.code == .serverFailure { return }
        }
        switch target {
        case .apex(let isNameServer): self.answerApex(isNameServer: isNameServer)
        case .node(let name): self.answerNode(name)
        case .service(let name, let tag, let port): self.answerService(name, tag: tag, port: port)
        case .query(let name): self.answerQuery(name)
        case .address(let address): self.answerAddress(address)
        case .connect(let name): self.answerMesh(name, .connect)
        case .ingress(let name): self.answerMesh(name, .ingress)
        case .virtual(let name, let port): self.answerVirtual(name, port: port)
        case .emptyNonTerminal: self.concludeEmpty()
        case .unknown: self.concludeUnknown()
        }
        self.noteUses(of: target)
        self.followAliases()
    }

    // MARK: - Conclusions

    mutating func concludeUnknown() {
        self.code = .nameError
        self.authority = [self.startOfAuthority]
    }

    /// NOERROR. Adds the SOA record if there are no answers.
    mutating func concludeEmpty() {
        if self.answers.isEmpty { self.authority = [self.startOfAuthority] }
    }

    var startOfAuthority: DNSRecord {
        let names = (self.below("ns"), self.below("hostmaster"))
        let data = DNSStartOfAuthority(
            primary: names.0 ?? self.domain, mailbox: names.1 ?? self.domain, serial: self.wallTime,
            refresh: self.settings.authorityRefresh, retry: self.settings.authorityRetry,
            expire: self.settings.authorityExpire, minimum: self.settings.authorityMinimum)
        return DNSRecord(name: self.domain, timeToLive: self.settings.authorityMinimum, data: .soa(data))
    }

    /// A name made of these labels and our domain. Nil if it is not valid.
    func below(_ labels: String...) -> DNSName? {
        guard let name = try? DNSName(labels: labels.map { Array($0.utf8) }) else { return nil }
        return try? name.appending(self.domain)
    }

    // MARK: - Records

    /// Converts an address to a record for this question: an IP address to A or AAAA, and a host name to CNAME. Nil if
    /// the question asks for another type, or if the text is neither.
    func addressRecord(_ text: String, name: DNSName, timeToLive: UInt32) -> DNSRecord? {
        guard self.asksAddresses else { return nil }
        switch IPAddress(unmapping: text) {
        case .v4(let bytes)?:
            return self.question.type == .aaaa ? nil : DNSRecord(name: name, timeToLive: timeToLive, data: .a(bytes))
        case .v6(let bytes)?:
            return self.question.type == .a ? nil : DNSRecord(name: name, timeToLive: timeToLive, data: .aaaa(bytes))
        case nil: return self.aliasRecord(text, name: name, timeToLive: timeToLive)
        }
    }

    /// An address as a host name. In a peer's row, a name in our domains would lead the client to our own services.
    func hostName(_ text: String) -> DNSName? {
        guard let name = try? DNSName(text), !name.isRoot else { return nil }
        return self.peer == nil || self.settings.zone(of: name) == nil ? name : nil
    }

    func aliasRecord(_ text: String, name: DNSName, timeToLive: UInt32) -> DNSRecord? {
        guard let target = self.hostName(text), target != name else { return nil }
        return DNSRecord(name: name, timeToLive: timeToLive, data: .cname(target))
    }

    /// An A, AAAA or CNAME record for the additional section, whatever the question asks for.
    func anyAddressRecord(_ text: String, name: DNSName, timeToLive: UInt32) -> DNSRecord? {
        switch IPAddress(unmapping: text) {
        case .v4(let bytes)?: DNSRecord(name: name, timeToLive: timeToLive, data: .a(bytes))
        case .v6(let bytes)?: DNSRecord(name: name, timeToLive: timeToLive, data: .aaaa(bytes))
        case nil: self.aliasRecord(text, name: name, timeToLive: timeToLive)
        }
    }

    /// A node's metadata as `key=value`. If the key begins with `rfc1035-`, only the value is used. Serai's version
    /// is left out: it would take room from the instances in each answer.
    func metaRecords(_ node: Node, name: DNSName) -> [DNSRecord] {
        node.meta.pairs.filter { $0.key != SeraiVersion.metaKey }.map { pair in
            let text = pair.key.hasPrefix("rfc1035-") ? pair.value : "\(pair.key)=\(pair.value)"
            return DNSRecord(
                name: name, timeToLive: self.settings.nodeTimeToLive, data: .txt(ResponderWork.strings(text)))
        }
    }

    /// Splits a text into parts of at most 255 bytes, as TXT records require.
    static func strings(_ text: String) -> [[UInt8]] {
        let bytes = Array(text.utf8)
        if bytes.isEmpty { return [[]] }
        return stride(from: 0, to: bytes.count, by: 255).map { Array(bytes[$0..<min($0 + 255, bytes.count)]) }
    }

    func datacenter(of node: Node) -> String {
        if self.peer != nil { return self.settings.datacenter }
        return self.place?.name ?? (node.datacenter.isEmpty ? self.settings.datacenter : node.datacenter)
    }

    /// `<node>.node.<dc>.consul.` or `<node>.node.<peer>.peer.consul.` If the node's name contains dots, it becomes several
    /// labels. Nil if the result is not a valid domain name.
    func name(of node: Node) -> DNSName? {
        if node.name.isEmpty { return nil }
        let labels = node.name.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        var place: [[UInt8]] = [Array("node".utf8), Array(self.datacenter(of: node).utf8)]
        if let peer = self.peer {
            // Another datacenter has other peers.
            if self.asker.far?.origin != nil { return nil }
            place = [Array("node".utf8), Array(peer.utf8), Array(DNSTarget.peerLabel.utf8)]
        }
        guard let name = try? DNSName(labels: labels.map { Array($0) } + place) else { return nil }
        return try? name.appending(self.domain)
    }

    /// `<hex>.addr.<dc>.consul.`
    func name(of address: IPAddress, datacenter: String) -> DNSName? { self.below(address.hex, "addr", datacenter) }

    /// Adds records, except for those that are already there.
    mutating func addAdditional(_ records: [DNSRecord]) {
        for record in records where !self.additional.contains(record) { self.additional.append(record) }
    }
}
