import MessagePack
import Units

/// An address in Consul's gossip, for UDP and TCP.
public struct GossipAddress: Sendable, Hashable, Codable, CustomStringConvertible {
    /// 4 or 16 bytes.
    public var host: [UInt8]
    public var port: Int

    public init?(host: [UInt8], port: UInt64) {
        guard let address = IPAddress(bytes: host), (1...65_535).contains(port) else { return nil }
        (self.host, self.port) = (address.unmapped.bytes, Int(port))
    }

    public var description: String {
        if self.host.count == 4 { return self.host.map { "\($0)" }.joined(separator: ".") + ":\(self.port)" }
        let groups: [String] = stride(from: 0, to: self.host.count - 1, by: 2).map {
            String(Int(self.host[$0]) << 8 | Int(self.host[$0 + 1]), radix: 16)
        }
        return "[\(groups.joined(separator: ":"))]:\(self.port)"
    }
}

/// One member, as the gossip knows it.
public struct GossipState: Sendable, Equatable, Codable {
    public var name: String
    public var address: GossipAddress
    /// The byte 255, and the member's tags in MessagePack.
    public var meta: [UInt8]
    /// The versions of the protocols that it speaks.
    public var versions: [UInt8]
    /// Of two rumors about a member, the one with the higher number counts.
    public var incarnation: UInt32

    /// A member with this tag is a machine that has moved to Serai.
    public static let movedTag: String = "serai"

    /// Reads the state from an `alive` message, or a row of a full exchange.
    init?(_ value: PackedValue) {
        guard let address = GossipAddress(host: value["Addr"].bytes, port: value["Port"].number) else { return nil }
        (self.name, self.address) = (value["Node"].text + value["Name"].text, address)
        (self.meta, self.versions) = (value["Meta"].bytes, value["Vsn"].bytes)
        self.incarnation = UInt32(clamping: value["Incarnation"].number)
    }

    var tags: PackedValue {
        var reader: PackedReader = .init(self.meta, at: 1, mostValues: 512)
        return (self.meta.first == 255 ? try? reader.next() : nil) ?? .null
    }

    public var isServer: Bool { self.tags["role"].text == "consul" }
    var hasMoved: Bool { self.tags[Self.movedTag] != .null }

    /// - Parameter nameField: `Node` in a rumor, `Name` in a full exchange.
    func encoded(nameField: String) -> [UInt8] {
        PackedValue([
            nameField: PackedValue(self.name), "Addr": .raw(self.address.host),
            "Port": .unsigned(UInt64(self.address.port)), "Meta": .raw(self.meta), "Vsn": .raw(self.versions),
            "Incarnation": .unsigned(UInt64(self.incarnation)),
        ]).encoded
    }
}

/// A member of Consul's gossip that only says that it is alive. It answers probes, denies rumors of its death, and hands
/// other rumors on to Consul's own members. It probes nobody, so it never accuses anybody.
public struct GossipMember: Sendable {
    public typealias Outgoing = (to: GossipAddress, message: [UInt8])

    public private(set) var own: GossipState
    /// The living members of the last full exchange.
    private var others: [String: GossipState] = [:]
    /// The members of `others` that run Consul.
    private var active: [GossipState] = []
    public private(set) var servers: [GossipAddress]
    private var rumors: Set<[UInt8]> = []
    /// The probes for other members, by this member's own numbers.
    private var probes: [UInt32: (asker: GossipAddress, number: PackedValue)] = [:]
    private var lastProbe: UInt32 = 0
    private var random: SplitMix64

    private static let mostRemembered: Int = 4096

    /// - Parameters:
    ///   - former: the state of the Consul agent whose place this member takes.
    ///   - incarnation: should be above all earlier ones. If it is not, the first rumor raises it.
    public init(replacing former: GossipState, incarnation: UInt32, servers: [GossipAddress], seed: UInt64) {
        (self.own, self.servers, self.random) = (former, servers, SplitMix64(seed: seed))
        self.own.incarnation = incarnation
        guard !former.hasMoved, case .map(let tags) = former.tags else { return }
        let mark: PackedValue.Entry = .init(
            PackedValue(GossipState.movedTag), PackedValue(SeraiVersion.number))
        // A former server is a client agent now. Consul would add it to its Raft configuration again.
        let role: PackedValue.Entry = .init(PackedValue("role"), PackedValue("node"))
        self.own.meta = [255] + PackedValue.map(tags.map { $0.key == role.key ? role : $0 } + [mark]).encoded
    }

    public mutating func receive(_ message: [UInt8], from sender: GossipAddress) -> [Outgoing] {
        guard let kind = message.first.flatMap({ GossipKind(rawValue: $0) }) else { return [] }
        if kind == .user { return self.handOn(message, about: "") }
        var reader: PackedReader = .init(message, at: 1, mostValues: 64)
        guard let value = try? reader.next() else { return [] }
        switch kind {
        case .ping: return self.answer(ping: value).map { [(sender, $0)] } ?? []
        case .indirectPing:
            guard let target = GossipAddress(host: value["Target"].bytes, port: value["Port"].number),
                self.others[value["Node"].text]?.address == target
            else { return [] }
            if self.probes.count >= Self.mostRemembered { self.probes = [:] }
            self.lastProbe &+= 1
            self.probes[self.lastProbe] = (sender, .unsigned(value["SeqNo"].number))
            return [
                (target, GossipKind.ping.message(["SeqNo": .unsigned(UInt64(self.lastProbe)), "Node": value["Node"]]))
            ]
        case .ack:
            let probe = self.probes.removeValue(forKey: UInt32(clamping: value["SeqNo"].number))
            return probe.map { [($0.asker, GossipKind.ack.message(["SeqNo": $0.number]))] } ?? []
        case .suspect, .dead, .alive:
            guard value["Node"].text == self.own.name else { return self.handOn(message, about: value["Node"].text) }
            let isDenied: Bool = self.deny(value, isAlive: kind == .alive)
            guard isDenied || kind != .alive else { return [] }
            let denial: [UInt8] = [GossipKind.alive.rawValue] + self.own.encoded(nameField: "Node")
            return Set([sender] + (isDenied ? self.servers + self.someActive() : [])).map { ($0, denial) }
        case .pushPull, .compound, .user, .compressed, .encrypted, .checksummed: return []
        }
    }

    /// Nil if the probe is for an earlier member at this address.
    func answer(ping: PackedValue) -> [UInt8]? {
        guard ["", self.own.name].contains(ping["Node"].text) else { return nil }
        return GossipKind.ack.message(["SeqNo": .unsigned(ping["SeqNo"].number)])
    }

    /// - Returns: true if the rumor about this member is wrong, and needed a higher number.
    private mutating func deny(_ rumor: PackedValue, isAlive: Bool) -> Bool {
        let number: UInt32 = .init(clamping: rumor["Incarnation"].number)
        let isTrue: Bool = isAlive && number == self.own.incarnation && rumor["Meta"].bytes == self.own.meta
        guard number >= self.own.incarnation, !isTrue, number < .max else { return false }
        self.own.incarnation = number + 1
        return true
    }

    /// When most machines have moved, most rumors arrive here. They must still reach Consul's members, and whom they accuse.
    private mutating func handOn(_ message: [UInt8], about name: String) -> [Outgoing] {
        if self.rumors.count >= Self.mostRemembered { self.rumors = [] }
        guard message.count <= 1300, self.rumors.insert(message).inserted else { return [] }
        let accused: GossipAddress? = message.first == GossipKind.alive.rawValue ? nil : self.others[name]?.address
        return Set(self.someActive() + (accused.map { [$0] } ?? [])).map { ($0, message) }
    }

    private mutating func someActive() -> [GossipAddress] {
        (0..<3).compactMap { _ in self.active.randomElement(using: &self.random)?.address }
    }

    // MARK: - Full exchanges

    /// This member's half. An old word about another member would bring a dead one back, so only a newcomer gets the servers.
    public func exchange(isAnswerToJoin: Bool = false) -> [UInt8] {
        Self.exchange(of: [self.own] + (isAnswerToJoin ? self.active.filter(\.isServer) : []))
    }

    static func exchange(of states: [GossipState]) -> [UInt8] {
        GossipKind.pushPull.message(["Nodes": .unsigned(UInt64(states.count)), "UserStateLen": .unsigned(0)])
            + states.flatMap { $0.encoded(nameField: "Name") }
    }

    /// Takes the other half: its head, and a row for each member.
    /// - Returns: true if it was wrong about this member, which should then tell it again.
    @discardableResult
    public mutating func merge(_ values: [PackedValue]) -> Bool {
        let isWrong: Bool = values.dropFirst().contains { row in
            row["Name"].text == self.own.name && self.deny(row, isAlive: row["State"].number == 0)
        }
        let living: [GossipState] = values.dropFirst().filter { $0["State"].number <= 1 }.compactMap { GossipState($0) }
        let active: [GossipState] = living.filter { !$0.hasMoved && $0.name != self.own.name }
        // A newcomer knows nobody yet.
        guard active.contains(where: \.isServer) else { return isWrong }
        (self.others, self.active) = (Dictionary(living.map { ($0.name, $0) }) { $1 }, active)
        self.servers = active.filter(\.isServer).map(\.address)
        return isWrong
    }

    /// As in Consul, a larger cluster exchanges less often.
    var exchangeInterval: Nanoseconds { .seconds(30 * UInt64(1 + self.others.count / 256)) }
}
