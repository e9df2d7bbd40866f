import APIModel
import DNSCodec
import Units

/// The settings of the DNS answers. Times are in seconds, as in DNS.
public struct DNSSettings: Sendable, Equatable {
    /// The zone that this server is authoritative for.
    public var domain: DNSName
    /// A second name for the same zone. Answers use the name from the question.
    public var alternativeDomain: DNSName?
    public var datacenter: String
    public var nodeTimeToLive: UInt32 = 0
    /// The TTLs by service name, in lower case. A `*` at the end matches any suffix. An exact name takes precedence,
    /// followed by the longest matching prefix. Services without a match get 0.
    public var serviceTimeToLive: [String: UInt32] = [:]
    /// True if instances with a warning are also left out.
    public var onlyPassing = false
    /// True if instances in the zone of `locality` come alone, and otherwise those in its region.
    public var prefersLocality: Bool = false
    public var locality: Locality?
    /// `translate_wan_addrs`
    public var translatesAddresses: Bool = false
    /// The maximum number of records in an answer about a service over UDP without EDNS.
    public var udpAnswerLimit = 3
    /// `enable_truncate`: sets TC if instances were left out. By default, TC is not set, because the returned instances
    /// are a valid selection. Clients that can't use TCP, or that would discard a truncated answer, can then use it.
    public var marksLimitedAnswers = false
    /// The opposite of `disable_compression`.
    public var compressesNames = true
    /// The maximum number of A and AAAA records in an answer about a service, with any transport. 0 means no limit. SRV
    /// records are not limited.
    public var addressRecordLimit = 0
    /// True if a node's metadata is added as TXT records to the additional section.
    public var nodeMetaInAdditional = true
    /// The maximum UDP payload in bytes, even if a client accepts more. The default is the maximum of IPv4.
    public var maximumUDPPayload = 65_507
    public var authorityRefresh: UInt32 = 3600
    public var authorityRetry: UInt32 = 600
    public var authorityExpire: UInt32 = 86_400
    /// How long clients may cache that a name does not exist.
    public var authorityMinimum: UInt32 = 0
    /// True if there are recursors. Answers report this in the RA flag.
    public var offersRecursion = false
    /// The memory limit for cached answers. 0 disables the cache.
    public var answerCache = ByteCount.mebibytes(8)

    /// The defaults, without a datacenter and a domain. Call `setNames` before using them.
    public init() {
        self.datacenter = ""
        self.domain = .root
    }

    /// - Throws: if a domain is not a valid domain name.
    public init(
        datacenter: String, domain: String = "consul.", alternativeDomain: String = ""
    ) throws(DNSCodecError) {
        self.init()
        try self.setNames(datacenter: datacenter, domain: domain, alternativeDomain: alternativeDomain)
    }

    /// - Parameter alternativeDomain: empty for none.
    public mutating func setNames(datacenter: String, domain: String, alternativeDomain: String) throws(DNSCodecError) {
        self.datacenter = datacenter
        self.domain = try DNSName(domain)
        self.alternativeDomain = alternativeDomain.isEmpty ? nil : try DNSName(alternativeDomain)
    }

    /// Our domain that contains the name.
    func zone(of name: DNSName) -> DNSName? {
        if name.isAtOrBelow(self.domain) { return self.domain }
        return self.alternativeDomain.flatMap { name.isAtOrBelow($0) ? $0 : nil }
    }

    func timeToLive(ofService name: String) -> UInt32 {
        let name = name.lowercased()
        if let exact = self.serviceTimeToLive[name] { return exact }
        var best: (length: Int, value: UInt32)?
        for (pattern, value) in self.serviceTimeToLive where pattern.hasSuffix("*") {
            let beginning = pattern.dropLast()
            let length = beginning.utf8.count
            // If two matching patterns have the same length, they are identical. So the order does not matter.
            if name.hasPrefix(beginning), length >= (best?.length ?? -1) { best = (length, value) }
        }
        return best?.value ?? 0
    }
}

/// The settings of the listeners.
public struct DNSListenerSettings: Sendable, Equatable, CustomStringConvertible {
    public var host: String
    /// 0 means any free port. UDP and TCP may then have different ports.
    public var port: Int
    /// The maximum number of simultaneous questions over UDP. Further ones are dropped, and their clients ask again.
    /// One address may have half of them, and half of the connections.
    public var maximumPendingQueries = 2048
    public var maximumConnections = 1024
    /// A TCP connection is closed if no complete question arrives for this time (RFC 7766 §6.2.3).
    public var idleTimeout = Nanoseconds.seconds(10)
    /// The maximum size of a question over TCP, in bytes.
    public var maximumQuerySize = 4096
    /// How long to wait for the state.
    public var viewTimeout = Nanoseconds.seconds(5)
    /// `allow_stale`: any server may answer from its own state. If false, the state is confirmed by the leader each time.
    public var allowsStale = true
    /// `max_stale`: if a server has not heard from a leader for longer than this, it confirms its state with the leader
    /// before it answers.
    public var maximumStaleness = Nanoseconds.seconds(87_600 * 3600)
    public var recursion = DNSRecursionSettings()

    public init(host: String = "127.0.0.1", port: Int = 8600) {
        self.host = host
        self.port = port
    }

    public var description: String {
        self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
    }
}

/// The name servers for names outside our domains.
public struct DNSRecursionSettings: Sendable, Equatable {
    public enum Strategy: String, Sendable {
        /// The recursors are asked in the configured order. If one fails, the next is asked.
        case sequential
        /// The recursors are asked in a random order for each question.
        case random
    }

    /// If this is empty, names outside our domains are refused.
    public var recursors: [DNSRecursor] = []
    public var strategy = Strategy.sequential
    /// The timeout for each recursor.
    public var timeout = Nanoseconds.seconds(2)
    /// The maximum number of simultaneous questions. Further ones are answered with SERVFAIL.
    public var maximumPending = 256

    public init() {}
}

/// A name server at an IP address.
public struct DNSRecursor: Sendable, Hashable, CustomStringConvertible {
    public let host: String
    public let port: Int

    /// Accepts `192.0.2.1`, `192.0.2.1:5353`, `2001:db8::1`, `[2001:db8::1]` and `[2001:db8::1]:5353`. Nil for
    /// everything else. Host names are not accepted, because resolving them would need a name server.
    public init?(_ text: String) {
        var host = Substring(text)
        var port = 53
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else { return nil }
            host = text[text.index(after: text.startIndex)..<end]
            let rest = text[text.index(after: end)...]
            if !rest.isEmpty {
                guard rest.first == ":", let number = Int(rest.dropFirst()) else { return nil }
                port = number
            }
        } else if text.utf8.count(where: { $0 == UInt8(ascii: ":") }) == 1, let colon = text.firstIndex(of: ":") {
            guard let number = Int(text[text.index(after: colon)...]) else { return nil }
            host = text[..<colon]
            port = number
        }
        guard IPAddress(String(host)) != nil, (1...65_535).contains(port) else { return nil }
        self.host = String(host)
        self.port = port
    }

    public var description: String {
        self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
    }
}

public enum DNSServerError: Error, Sendable, Equatable, CustomStringConvertible {
    /// Neither the address nor the reason is secret.
    case bindFailed(address: String, reason: String)
    case alreadyStarted

    public var description: String {
        switch self {
        case .bindFailed(let address, let reason): "can't listen for DNS on \(address): \(reason)"
        case .alreadyStarted: "the DNS server was started before"
        }
    }
}
