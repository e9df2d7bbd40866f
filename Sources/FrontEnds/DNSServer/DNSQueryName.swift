import DNSCodec
import Registry
import Units

/// The meaning of a name below our domain, derived only from its labels (see Consul's documentation, "DNS reference").
enum DNSTarget: Equatable {
    /// The domain itself, or the name of its name server.
    case apex(isNameServer: Bool)
    case node(String)
    /// A nil `tag` means that there is no filter. `port` is the name of a port, in lower case.
    case service(String, tag: String?, port: String? = nil)
    /// A prepared query by its name or id, in lower case.
    case query(String)
    case address(IPAddress)
    /// The mesh proxies of a service.
    case connect(String)
    /// The virtual address of a service in the mesh. All its ports have the same.
    case virtual(String, port: String?)
    /// The ingress gateways of a service.
    case ingress(String)
    /// A name without records that has names below it, such as `service.consul.` or `node.dc1.consul.` (RFC 8020).
    case emptyNonTerminal
    case unknown

    static let peerLabel: String = "peer"

    private enum Keyword: String { case node, service, query, addr, connect, virtual, ingress }

    /// - Parameter labels: the labels before the domain, from left to right, in their original spelling.
    init(labels: [String], datacenter: String) {
        let lowered = labels.map { $0.lowercased() }
        let here = datacenter.lowercased()
        if lowered.isEmpty {
            self = .apex(isNameServer: false)
        } else if lowered == ["ns"] {
            self = .apex(isNameServer: true)
        } else if let position = lowered.lastIndex(where: { Keyword(rawValue: $0) != nil }) {
            // A name that contains an address means the same in every datacenter.
            let isSelfContained = lowered[position] == Keyword.addr.rawValue && lowered.count - position <= 2
            let isHere = isSelfContained || Self.isHere(lowered[(position + 1)...], here)
            if isHere, let keyword = Keyword(rawValue: lowered[position]) {
                self = Self.target(keyword, Array(labels[..<position]))
            } else {
                self = .unknown
            }
        } else if lowered.count >= 2, lowered[0].hasPrefix("_"), lowered[1].hasPrefix("_"),
            Self.isHere(lowered[2...], here)
        {
            // RFC 2782 names may omit `.service`.
            self = Self.target(.service, Array(labels[..<2]))
        } else if Self.isHere(lowered[...], here) {
            self = .emptyNonTerminal
        } else {
            self = .unknown
        }
        if self == .unknown { self = Self.ofPort(Self.portFirst(labels), here) }
    }

    /// Consul takes the pairs of a suffix in any order. This turns `dc2.dc.admin.port` into `admin.port.dc2.dc`.
    private static func portFirst(_ labels: [String]) -> [String] {
        guard labels.count >= 5, labels.last?.lowercased() == "port" else { return labels }
        let end: [String] = labels.suffix(5).map { $0.lowercased() }
        guard end[0] == Keyword.service.rawValue, end[2] == "dc" || end[2] == self.peerLabel else { return labels }
        var ordered: [String] = labels
        ordered.swapAt(labels.count - 4, labels.count - 2)
        ordered.swapAt(labels.count - 3, labels.count - 1)
        return ordered
    }

    /// `web.service.admin.port`, and the names above it. A port may be called like a keyword.
    private static func ofPort(_ labels: [String], _ datacenter: String) -> DNSTarget {
        let lowered: [String] = labels.map { $0.lowercased() }
        let mark: Int? = lowered.indices.first {
            lowered[$0] == "port" && self.isHere(lowered[($0 + 1)...], datacenter)
        }
        guard let mark else { return .unknown }
        if mark < 2 { return .emptyNonTerminal }
        guard lowered[mark - 2] == Keyword.service.rawValue else { return .unknown }
        let plain: DNSTarget = self.target(.service, Array(labels[..<(mark - 2)]))
        guard case .service(let name, let tag, _) = plain else { return plain }
        return .service(name, tag: tag, port: lowered[mark - 1])
    }

    /// The meaning of a name that is unknown here, at the `Place` that it names.
    static func far(labels written: [String]) -> (target: DNSTarget, place: String)? {
        let labels: [String] = self.portFirst(written)
        let marked: Int? = labels.dropFirst().lastIndex { $0.utf8.count == 2 && $0.lowercased() == "dc" }
        for name in [marked.map { labels[$0 - 1] }, labels.last] {
            // A label may contain a dot.
            guard let name = name?.lowercased(), Place.peer(of: name) == nil else { continue }
            let target = DNSTarget(labels: labels, datacenter: name)
            if target != .unknown { return (target, name) }
        }
        guard labels.last?.lowercased() == Self.peerLabel, let name = labels.dropLast().last?.lowercased(),
            Place.isPeerName(name)
        else { return nil }
        // No label is empty, so a name with both a peer and a datacenter is unknown.
        let target: DNSTarget =
            labels.count == 2 ? .emptyNonTerminal : DNSTarget(labels: Array(labels.dropLast(2)), datacenter: "")
        switch target {
        case .node, .service, .connect, .emptyNonTerminal: return (target, Place.of(peer: name))
        case .apex, .query, .address, .virtual, .ingress, .unknown: return nil
        }
    }

    /// Nil if no single topic has the answer.
    var topic: ViewTopic? {
        switch self {
        case .node(let name): .node(named: name)
        case .service(let name, _, _): .service(named: name)
        case .apex: .service(named: "consul")
        case .connect(let name): .meshService(named: name)
        case .query, .address, .virtual, .ingress, .emptyNonTerminal, .unknown: nil
        }
    }

    private static func target(_ keyword: Keyword, _ labels: [String]) -> DNSTarget {
        guard let last = labels.last else { return .emptyNonTerminal }
        switch keyword {
        case .node: return .node(labels.joined(separator: "."))
        case .query:
            // RFC 2782 names work as for services: `_web._tcp.query.consul.` means `web`. The name may have dots.
            if labels.count >= 2, labels[0].hasPrefix("_"), last.hasPrefix("_") {
                let name: String = labels.dropLast().joined(separator: ".")
                return .query(name.dropFirst().lowercased())
            }
            return .query(labels.joined(separator: ".").lowercased())
        // Labels before the name of these two are not tags, so ignore them.
        case .connect: return .connect(last)
        case .ingress: return .ingress(last)
        case .virtual:
            return labels.count <= 2 ? .virtual(last, port: labels.dropLast().first?.lowercased()) : .unknown
        case .addr: return labels.count == 1 ? IPAddress(hex: last).map(DNSTarget.address) ?? .unknown : .unknown
        case .service:
            if labels.count == 2, labels[0].hasPrefix("_"), labels[1].hasPrefix("_") {
                let tag = String(labels[1].dropFirst())
                return .service(String(labels[0].dropFirst()), tag: tag.lowercased() == "tcp" ? nil : tag)
            }
            // `_tcp.service.consul.` is the parent of `_web._tcp.service.consul.`.
            if labels.count == 1, last.hasPrefix("_") { return .emptyNonTerminal }
            let tag = labels.dropLast().joined(separator: ".")
            return .service(last, tag: tag.isEmpty ? nil : tag)
        }
    }

    /// True if the labels after the keyword mean this datacenter: no labels, `<dc>`, or pairs such as `<dc>.dc`,
    /// `default.ns` and `default.ap`, optionally followed by `<dc>`.
    private static func isHere(_ suffix: ArraySlice<String>, _ datacenter: String) -> Bool {
        var rest = suffix
        while rest.count >= 2 {
            let value = rest.removeFirst()
            switch rest.removeFirst() {
            case "dc": if value != datacenter { return false }
            case "ns", "ap": if value != "default" { return false }
            default: return false
            }
        }
        return rest.isEmpty || rest.first == datacenter
    }
}

/// An address in reverse notation: `4.3.2.1.in-addr.arpa.` (RFC 1035 §3.5) or `….ip6.arpa.` (RFC 3596 §2.5).
enum ReverseName: Equatable {
    case address(IPAddress)
    /// The name of a network, which has fewer labels than an address.
    case network
    case malformed

    private static let zone = try? DNSName("arpa.")

    /// Nil if the name is in neither zone.
    init?(_ name: DNSName) {
        guard let zone = Self.zone, name.isAtOrBelow(zone) else { return nil }
        let labels = name.labels.map { String(decoding: $0, as: UTF8.self).lowercased() }
        guard labels.count >= 2 else { return nil }
        let digits = Array(labels.dropLast(2).reversed())
        switch labels[labels.count - 2] {
        case "in-addr": self = ReverseName.v4(digits)
        case "ip6": self = ReverseName.v6(digits)
        default: return nil
        }
    }

    private static func v4(_ parts: [String]) -> ReverseName {
        let bytes = parts.compactMap { part in
            // Check for digits, because `UInt8` would also accept a sign.
            part.utf8.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) } ? UInt8(part) : nil
        }
        guard bytes.count == parts.count, bytes.count <= 4 else { return .malformed }
        return bytes.count == 4 ? .address(.v4(bytes)) : .network
    }

    private static func v6(_ parts: [String]) -> ReverseName {
        let nibbles = parts.compactMap { $0.utf8.count == 1 ? $0.utf8.first.flatMap(IPAddress.nibble) : nil }
        guard nibbles.count == parts.count, nibbles.count <= 32 else { return .malformed }
        if nibbles.count < 32 { return .network }
        return .address(.v6(stride(from: 0, to: 32, by: 2).map { nibbles[$0] << 4 | nibbles[$0 + 1] }))
    }
}
