import JSON
import Registry
import Units

/// The mesh of a peer. The fields are those of the same names in the peering's document.
public struct PeerBundle: Sendable, Hashable, Codable {
    public var name: String
    /// The peering's id here, and at the peer.
    public var id: String
    public var peerID: String
    public var trustDomain: String
    /// In PEM.
    public var roots: [String]

    public init(name: String, id: String, peerID: String, trustDomain: String, roots: [String]) {
        (self.name, self.id, self.peerID, self.trustDomain, self.roots) = (name, id, peerID, trustDomain, roots)
    }

    /// The server name under which the peer calls a service here. It has the random id, so others can't probe for exports.
    public func inboundName(of service: String, in ownTrustDomain: String) -> String {
        "\(service.asciiLowercased).default.default.\(self.id).external.\(ownTrustDomain)"
    }

    public func outboundName(of service: String) -> String {
        "\(service.asciiLowercased).default.default.\(self.outboundSuffix)"
    }

    public var outboundSuffix: String { "\(self.peerID).external.\(self.trustDomain)" }

    /// As much of the peering's document as proxies read.
    public var document: Document {
        let body = JSONValue([
            "name": .string(self.name), "id": .string(self.id), "peerID": .string(self.peerID),
            "trustDomain": .string(self.trustDomain), "roots": .array(self.roots.map(JSONValue.string)),
        ])
        return Document(kind: Registry.peeringKind, name: self.name, alias: "." + self.name, body: body.encoded())
    }
}

extension Registry {
    /// The open peerings with a mesh, by name. No two have one trust domain.
    public func peerBundles(besides ownTrustDomain: String) -> [PeerBundle] {
        var taken: Set<String> = [ownTrustDomain.asciiLowercased]
        return self.documents(Self.peeringKind).value.filter { !$0.alias.isEmpty }
            .compactMap { $0.decoded(as: PeerBundle.self) }
            .filter { !$0.roots.isEmpty && taken.insert($0.trustDomain).inserted }
    }
}
