import AccessPolicy
import ClusterAPI
import DNSCodec
import Registry
import Units

/// Answers DNS questions from one state. It is a pure function of the packet, the state, a seed and the time.
///
/// The rules (see Consul's documentation, "DNS reference"): instances are left out if a check of their own or of their
/// node is critical. The rest is shuffled. If the name does not exist or no instance is left, the answer is NXDOMAIN.
/// If the name has no record of the requested type, the answer is NOERROR without records. Both contain the SOA record.
/// Other domains are refused, or forwarded to recursors.
public struct DNSResponder: Sendable {
    let settings: DNSSettings
    private let cache: AnswerCache

    public init(settings: DNSSettings) {
        self.settings = settings
        self.cache = AnswerCache(limit: settings.answerCache)
    }

    func removeUnusedAnswers() { self.cache.removeUnused() }

    /// - Parameters:
    ///   - view: a server's whole state.
    ///   - agent: the node that received the question.
    ///   - client: the client's address, 4 or 16 bytes. Empty if it is unknown.
    ///   - seed: determines the order of the instances. Use a new one for each question.
    ///   - wallTime: seconds since 1970, used as the serial of the SOA record.
    /// - Returns: the answer. Empty if the packet must not be answered, because it has no header or is itself an answer.
    public func answer(
        packet: [UInt8], overTCP: Bool, view: ReadView, agent: String = "", client: [UInt8] = [],
        caller: Caller = .everybody, seed: UInt64, wallTime: UInt32
    ) -> [UInt8] {
        let asker = DNSAsker(agent: agent, address: client, caller: caller, hasWholeState: true)
        return
            switch self.begin(
                packet: packet, overTCP: overTCP, view: view, asker: asker, seed: seed, wallTime: wallTime)
        {
        case .answer(let bytes): bytes
        case .draft(let draft): self.finish(draft)
        }
    }

    /// The answer as far as the state determines it.
    enum PartialAnswer: Sendable {
        case answer([UInt8])
        case draft(DNSDraft)
    }

    func begin(
        packet: [UInt8], overTCP: Bool, view: ReadView, asker: DNSAsker, seed: UInt64, wallTime: UInt32
    ) -> PartialAnswer {
        let query: DNSMessage
        switch self.read(packet) {
        case .question(let message): query = message
        case .answer(let bytes): return .answer(bytes)
        }
        let subnet = query.extension?.subnet
        var asker = asker
        if let address = subnet?.address { asker.address = address }
        var work = ResponderWork(
            settings: self.settings, view: view,
            cache: self.cache,
            question: query.questions[0],
            isPlainUDP: !overTCP && query.extension == nil, room: overTCP ? 65_535 : self.datagramLimit(query),
            asker: asker, order: SplitMix64(seed: seed), wallTime: wallTime)
        work.run()
        var response = self.frame(for: query, code: work.code)
        response.authoritative = work.isOurs
        response.truncated = work.wasLimited && self.settings.marksLimitedAnswers
        response.answers = work.answers
        response.authority = work.authority
        response.additional = work.additional
        // Clients in other subnets may get another answer (RFC 7871 §7.2.1).
        if work.dependsOnClient, let subnet { response.extension?.options[0].data[3] = subnet.prefix }
        return .draft(
            DNSDraft(
                query: query, response: response, overTCP: overTCP, isChoice: work.isChoice, isForeign: work.isForeign,
                hasFollowed: work.hasFollowed, unaddressed: work.unaddressed, aliases: work.aliases,
                hosts: work.hosts, need: work.need))
    }

    func finish(_ draft: DNSDraft) -> [UInt8] {
        self.encode(
            draft.response, query: draft.query, overTCP: draft.overTCP,
            marksChoice: !draft.isChoice || self.settings.marksLimitedAnswers)
    }

    /// Nil unless a server's response names hosts outside our domains, without their addresses.
    func draft(completing packet: [UInt8], to query: DNSMessage, overTCP: Bool) -> DNSDraft? {
        guard query.questions[0].type != .cname, var response = try? DNSMessage(decoding: packet) else { return nil }
        func unresolved(_ records: [DNSRecord]) -> [DNSName] {
            var known: Set<DNSName> = Set((response.answers + response.additional).map(\.name))
            let names: [DNSName] = records.compactMap { record in
                if case .srv(let location) = record.data { return location.target }
                if case .cname(let target) = record.data { return target }
                return nil
            }
            let foreign: [DNSName] = names.filter { self.settings.zone(of: $0) == nil && known.insert($0).inserted }
            return Array(foreign.prefix(ResponderWork.maximumExternalNames))
        }
        let aliases: [DNSName] = unresolved(response.answers.filter { $0.data.type == .cname })
        let hosts: [DNSName] = unresolved(response.answers.filter { $0.data.type == .srv } + response.additional)
        if aliases.isEmpty, hosts.isEmpty { return nil }
        response.recursionAvailable = true
        return DNSDraft(
            query: query, response: response, overTCP: overTCP, isChoice: !hosts.isEmpty, isForeign: false,
            hasFollowed: false, unaddressed: nil, aliases: aliases, hosts: hosts)
    }

    /// Nil if the packet is not a question that could be forwarded.
    func question(in packet: [UInt8]) -> DNSMessage? {
        if case .question(let query) = self.read(packet) { query } else { nil }
    }

    /// The topic that an agent must follow to answer the question itself. Nil if it can't answer it.
    func topic(of packet: [UInt8]) -> ViewTopic? {
        guard let name = self.question(in: packet)?.questions[0].name, ReverseName(name) == nil,
            let domain = self.settings.zone(of: name)
        else { return nil }
        let labels: [String] = name.labels(before: domain)
        let target = DNSTarget(labels: labels, datacenter: self.settings.datacenter)
        guard case .unknown = target, let far = DNSTarget.far(labels: labels) else { return target.topic }
        return far.target.topic?.at(far.place)
    }

    /// Nil unless the packet asks for a prepared query, of any datacenter.
    func preparedQuery(in packet: [UInt8]) -> (message: DNSMessage, name: String, isFar: Bool)? {
        guard let query = self.question(in: packet), let domain = self.settings.zone(of: query.questions[0].name) else {
            return nil
        }
        let labels: [String] = query.questions[0].name.labels(before: domain)
        let target = DNSTarget(labels: labels, datacenter: self.settings.datacenter)
        if case .query(let name) = target { return (query, name, false) }
        if case .unknown = target, case .query(let name)? = DNSTarget.far(labels: labels)?.target {
            return (query, name, true)
        }
        return nil
    }

    /// The records of an earlier response, as the answer to this query.
    func repeating(_ earlier: DNSMessage, to query: DNSMessage, overTCP: Bool) -> [UInt8] {
        var response: DNSMessage = self.frame(for: query, code: earlier.responseCode)
        (response.authoritative, response.truncated) = (earlier.authoritative, earlier.truncated && !overTCP)
        (response.answers, response.authority) = (earlier.answers, earlier.authority)
        response.additional = earlier.additional
        return self.encode(response, query: query, overTCP: overTCP, marksChoice: self.settings.marksLimitedAnswers)
    }

    /// True if another datacenter may ask this: it names this one, and no view has its rows.
    func crossesLinks(_ packet: [UInt8]) -> Bool {
        guard let name = self.question(in: packet)?.questions[0].name, ReverseName(name) == nil,
            let domain = self.settings.zone(of: name)
        else { return false }
        return switch DNSTarget(labels: name.labels(before: domain), datacenter: self.settings.datacenter) {
        case .query, .ingress: true
        case .apex, .node, .service, .connect, .address, .virtual, .emptyNonTerminal, .unknown: false
        }
    }

    /// The answer if no state is available.
    public func failure(packet: [UInt8], overTCP: Bool) -> [UInt8] {
        switch self.read(packet) {
        case .question(let query):
            let response = self.frame(for: query, code: .serverFailure)
            return self.encode(response, query: query, overTCP: overTCP)
        case .answer(let bytes): return bytes
        }
    }

    private enum Reading {
        case question(DNSMessage)
        case answer([UInt8])
    }

    /// Accepts a query with exactly one question, a supported class and a supported EDNS version. Otherwise returns the
    /// immediate answer.
    private func read(_ packet: [UInt8]) -> Reading {
        guard let header = DNSMessage.header(of: packet), !header.isResponse else { return .answer([]) }
        guard header.opcode == 0 else { return .answer(self.bare(header, .notImplemented)) }
        // Some clients send extra bytes after the question. Consul and most other servers accept this, too.
        guard let query = try? DNSMessage(decoding: packet, allowsRest: true), query.questions.count == 1 else {
            return .answer(self.bare(header, .formatError))
        }
        var code: DNSResponseCode?
        if let version = query.extension?.version, version != 0 { code = .badVersion }
        let question = query.questions[0]
        if question.class != .internet && question.class != .any { code = code ?? .refused }
        if question.type == .axfr { code = code ?? .notImplemented }
        guard let code else { return .question(query) }
        return .answer(
            (try? self.frame(for: query, code: code).encoded(limit: 512)) ?? self.bare(header, .serverFailure))
    }

    /// An answer that consists only of the header.
    private func bare(_ header: DNSMessage, _ code: DNSResponseCode) -> [UInt8] {
        let response = DNSMessage(
            id: header.id, isResponse: true, opcode: header.opcode, recursionDesired: header.recursionDesired,
            checkingDisabled: header.checkingDisabled, responseCode: code)
        return (try? response.encoded(limit: 512)) ?? []
    }

    private func frame(for query: DNSMessage, code: DNSResponseCode) -> DNSMessage {
        var response = DNSMessage(
            id: query.id, isResponse: true, recursionDesired: query.recursionDesired,
            recursionAvailable: self.settings.offersRecursion, checkingDisabled: query.checkingDisabled,
            responseCode: code, questions: query.questions)
        response.extension = query.extension.map { asked in
            // Return the client's subnet with a scope of 0, which means that the answer does not depend on it (RFC 7871
            // §7.2.1).
            var subnet = asked.subnet?.option
            subnet?.data[3] = 0
            return DNSExtension(payloadSize: 4096, options: subnet.map { [$0] } ?? [])
        }
        return response
    }

    /// The maximum size of an answer in one datagram, in bytes.
    func datagramLimit(_ query: DNSMessage) -> Int {
        max(512, min(Int(query.extension?.payloadSize ?? 512), self.settings.maximumUDPPayload))
    }

    private func encode(
        _ response: DNSMessage, query: DNSMessage, overTCP: Bool, marksChoice: Bool = true
    ) -> [UInt8] {
        let limit = overTCP ? 65_535 : self.datagramLimit(query)
        // All records are our own. Names that DNS can't represent were left out before. So if encoding fails, it is a
        // bug, and the client gets SERVFAIL.
        return
            (try? response.encoded(
                limit: limit, compressing: self.settings.compressesNames, marksChoice: marksChoice))
            ?? self.bare(query, .serverFailure)
    }
}

/// An answer before encoding. Records from recursors may still be added.
struct DNSDraft: Sendable {
    let query: DNSMessage
    var response: DNSMessage
    let overTCP: Bool
    /// True if the answers are instances that are interchangeable.
    let isChoice: Bool
    /// True if the catalog does not know the name. Then the recursors are asked.
    let isForeign: Bool
    /// True if other names in our domains were looked up for the answer.
    let hasFollowed: Bool
    /// A service that needs a virtual address first.
    let unaddressed: String?
    /// Names outside our domains whose addresses belong in the answer section.
    let aliases: [DNSName]
    /// Names outside our domains whose addresses belong in the additional section.
    let hosts: [DNSName]
    /// A server must get this, and then begin again.
    var need: FarNeed?
}
