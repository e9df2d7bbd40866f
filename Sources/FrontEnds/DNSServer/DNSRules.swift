import APIModel
import DNSCodec
import FoundationEssentials
import NIOCore
import Units

/// All settings by which one node answers. A client agent sends them with each question that it forwards, so the node that is asked
/// decides the response.
final class DNSRules: Sendable {
    let responder: DNSResponder
    /// Nil if the node that works on the question asks none.
    let recursors: Recursors?
    let allowsStale: Bool
    let maximumStaleness: Nanoseconds
    /// The form for a server.
    let encoded: [UInt8]

    /// A server keeps this much of cached answers for each kind of agent.
    static let cacheOfAgents: ByteCount = .mebibytes(1)

    /// This is a format between versions: a new field must be optional.
    private struct Message: Codable {
        var domains: [String]
        var nodeTTL: UInt32
        var serviceTTL: [String: UInt32]
        var onlyPassing: Bool
        var locality: Locality?
        var udpLimit: UInt32
        var addressLimit: UInt32
        var truncates: Bool
        var compresses: Bool
        var nodeMeta: Bool
        var refresh: UInt32
        var retry: UInt32
        var expire: UInt32
        var minimum: UInt32
        var recurses: Bool
        var allowsStale: Bool
        var maxStaleNs: UInt64
        var translates: Bool?
    }

    init(_ settings: DNSSettings, _ listener: DNSListenerSettings, group: any EventLoopGroup) {
        var settings: DNSSettings = settings
        settings.offersRecursion = !listener.recursion.recursors.isEmpty
        self.responder = DNSResponder(settings: settings)
        self.recursors = settings.offersRecursion ? Recursors(settings: listener.recursion, group: group) : nil
        (self.allowsStale, self.maximumStaleness) = (listener.allowsStale, listener.maximumStaleness)
        let message = Message(
            domains: [settings.domain, settings.alternativeDomain].compactMap { $0?.description },
            nodeTTL: settings.nodeTimeToLive, serviceTTL: settings.serviceTimeToLive, onlyPassing: settings.onlyPassing,
            locality: settings.prefersLocality ? settings.locality : nil,
            udpLimit: UInt32(clamping: settings.udpAnswerLimit),
            addressLimit: UInt32(clamping: settings.addressRecordLimit), truncates: settings.marksLimitedAnswers,
            compresses: settings.compressesNames, nodeMeta: settings.nodeMetaInAdditional,
            refresh: settings.authorityRefresh, retry: settings.authorityRetry, expire: settings.authorityExpire,
            minimum: settings.authorityMinimum, recurses: settings.offersRecursion, allowsStale: listener.allowsStale,
            maxStaleNs: listener.maximumStaleness.rawValue, translates: settings.translatesAddresses ? true : nil)
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        // Texts and whole numbers can always be encoded.
        self.encoded = (try? encoder.encode(message)).map { [UInt8]($0) } ?? []
    }

    /// The rules of an agent at its server. An agent without recursors uses those of the server.
    init(ofAgent encoded: [UInt8], at server: DNSRules) throws {
        let message: Message = try JSONDecoder().decode(Message.self, from: Data(encoded))
        var settings: DNSSettings = server.responder.settings
        try settings.setNames(
            datacenter: settings.datacenter, domain: message.domains.first ?? "consul.",
            alternativeDomain: message.domains.dropFirst().first ?? "")
        (settings.nodeTimeToLive, settings.serviceTimeToLive) = (message.nodeTTL, message.serviceTTL)
        (settings.onlyPassing, settings.nodeMetaInAdditional) = (message.onlyPassing, message.nodeMeta)
        (settings.prefersLocality, settings.locality) = (message.locality != nil, message.locality)
        (settings.udpAnswerLimit, settings.addressRecordLimit) = (Int(message.udpLimit), Int(message.addressLimit))
        (settings.marksLimitedAnswers, settings.compressesNames) = (message.truncates, message.compresses)
        (settings.authorityRefresh, settings.authorityRetry) = (message.refresh, message.retry)
        (settings.authorityExpire, settings.authorityMinimum) = (message.expire, message.minimum)
        settings.offersRecursion = message.recurses || settings.offersRecursion
        settings.translatesAddresses = message.translates ?? false
        settings.answerCache = min(settings.answerCache, Self.cacheOfAgents)
        self.responder = DNSResponder(settings: settings)
        self.recursors = message.recurses ? nil : server.recursors
        (self.allowsStale, self.maximumStaleness) = (message.allowsStale, Nanoseconds(message.maxStaleNs))
        self.encoded = encoded
    }
}

/// The rules of a server, and those of its agents.
struct KnownRules: Sendable {
    let own: DNSRules
    /// Rules that don't fit are made anew for each question, until unused ones have gone.
    private var ofAgents: [[UInt8]: (rules: DNSRules, isUsed: Bool)] = [:]

    private static let kindsMax: Int = 32
    private static let bytesMax: Int = 65_536

    init(own: DNSRules) { self.own = own }

    /// Nil if they must be made.
    mutating func rules(for encoded: [UInt8]) -> DNSRules? {
        if encoded.isEmpty || encoded == self.own.encoded { return self.own }
        self.ofAgents[encoded]?.isUsed = true
        return self.ofAgents[encoded]?.rules
    }

    mutating func keep(_ rules: DNSRules, madeAt server: DNSRules) {
        guard server === self.own, self.ofAgents.count < Self.kindsMax, rules.encoded.count <= Self.bytesMax else {
            return
        }
        self.ofAgents[rules.encoded] = (rules, true)
    }

    /// - Returns: the rules that stay.
    mutating func removeUnused() -> [DNSRules] {
        self.ofAgents = self.ofAgents.filter(\.value.isUsed).mapValues { ($0.rules, false) }
        return [self.own] + self.ofAgents.values.map(\.rules)
    }
}
