import ClusterAPI
import FoundationEssentials
import Succession
import Transport
import Units

/// The record of another datacenter. It contains no secret.
public struct Link: Codable, Sendable, Equatable {
    public var name: String
    /// Names one membership. A datacenter gets another id with each new token.
    public var id: String
    public var cluster: String
    /// The hashes of its trusted CAs. `keyStep` orders the sets that it has had.
    public var pins: [String]
    public var keyStep: UInt64 = 0
    /// An operator has given these in place of the servers' own addresses.
    public var addresses: [String] = []
    public var servers: [DatacenterStatus.Server] = []
    public var isPrimary: Bool = false
    public var isSuspended: Bool = false
    /// Set while it says that a promotion has made it the primary: the number of that promotion.
    public var promotion: UInt32?
    /// Which of the clusters with its key this link uses, and which one it returns to. See `LinkHome`.
    public var home: HomeCluster.Stored?

    public static let addressesMax: Int = 16

    public init(name: String, id: String, cluster: String, pins: [String]) {
        (self.name, self.id, self.cluster, self.pins) = (name, id, cluster, pins)
    }

    /// Where its servers are called.
    var dialed: [String] {
        self.addresses.isEmpty ? self.servers.flatMap(\.addresses) + (self.home?.formerServers ?? []) : self.addresses
    }

    public func admits(_ peer: LinkPeer) -> Bool { peer.cluster == self.cluster && self.pins.contains(peer.pin) }

    /// Why a server that was called is not one of this datacenter.
    func refusal(of peer: LinkPeer) -> String? {
        if self.admits(peer) { return nil }
        return peer.cluster == self.cluster
            ? "the key of \(self.name) is not the known one: \(Self.repair)"
            : "it belongs to another cluster than \(self.name)"
    }

    static let repair: String = "make a new token at the primary (serai datacenter token), and join with it"

    /// Takes what the datacenter says of itself. A server that lags behind can't bring back a replaced key.
    public mutating func learn(from said: Link) {
        guard said.cluster == self.cluster, said.keyStep >= self.keyStep, said.isWellFormed else { return }
        (self.pins, self.keyStep, self.promotion) = (said.pins, said.keyStep, said.promotion)
        if !said.servers.isEmpty { self.servers = said.stored.servers }
    }

    /// The health of far servers changes too often for the log.
    var stored: Link {
        var link: Link = self
        for place in link.servers.indices { link.servers[place].isAlive = false }
        return link
    }

    /// Bounds what another cluster can put into this one's log.
    public var isWellFormed: Bool {
        Self.isName(self.name) && (1...2).contains(self.pins.count)
            && Self.areAddresses(self.addresses) && Self.areAddresses(self.servers.map(\.address))
            && Self.areAddresses(self.servers.compactMap(\.wanAddress))
            && ([self.id, self.cluster] + self.pins + self.servers.flatMap { [$0.name, $0.id] }).allSatisfy {
                $0.utf8.count <= 128 && $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F }
            }
    }

    static func isName(_ text: String) -> Bool {
        (1...63).contains(text.utf8.count)
            && text.utf8.allSatisfy("abcdefghijklmnopqrstuvwxyz0123456789-_".utf8.contains)
    }

    public static func areAddresses(_ texts: [String]) -> Bool {
        texts.count <= Self.addressesMax && texts.allSatisfy { $0.utf8.count <= 300 && (try? PeerAddress($0)) != nil }
    }
}

/// Records, tokens and the messages of a link are JSON. Equal values have equal bytes.
public enum LinkJSON {
    public static func bytes(_ value: some Encodable) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let data: Data? = try? encoder.encode(value)
        // Only a number that is not finite can't be encoded, and none of these types has one.
        invariant(data != nil, "a \(type(of: value)) can't be encoded")
        return [UInt8](data ?? Data())
    }

    public static func value<Value: Decodable>(_ bytes: some Collection<UInt8>) -> Value? {
        bytes.count > 1 << 20 ? nil : try? JSONDecoder().decode(Value.self, from: Data(bytes))
    }
}
